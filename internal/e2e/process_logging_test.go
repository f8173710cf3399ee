package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// startRedirected starts a broker from a shell that runs first beforehand, for
// example to redirect stderr.
func startRedirected(t *testing.T, first string, flags ...string) *brokertest.Broker {
	t.Helper()
	script := filepath.Join(t.TempDir(), "millrace")
	text := fmt.Sprintf("#!/bin/sh\nif [ \"$1\" = serve ]; then\n%s\nfi\nexec '%s' \"$@\"\n", first, brokertest.Binary(t))
	check(t, os.WriteFile(script, []byte(text), 0o700))
	b, err := brokertest.Launch(script, t.TempDir(), flags...)
	if b != nil {
		t.Cleanup(func() { b.Finish(t) })
	}
	check(t, err)
	return b
}

// fifo makes a named pipe and opens it for reading.
func fifo(t *testing.T) (name string, reader *os.File) {
	t.Helper()
	name = filepath.Join(t.TempDir(), "fifo")
	check(t, syscall.Mkfifo(name, 0o600))
	fd, err := syscall.Open(name, syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	check(t, err)
	reader = os.NewFile(uintptr(fd), name)
	t.Cleanup(func() { reader.Close() })
	return name, reader
}

func fill(t *testing.T, pipe *os.File) {
	t.Helper()
	raw, err := pipe.SyscallConn()
	check(t, err)
	for chunk := make([]byte, 4096); err == nil; {
		if failed := raw.Control(func(fd uintptr) { _, err = syscall.Write(int(fd), chunk) }); failed != nil {
			t.Fatal(failed)
		}
	}
	if !errors.Is(err, syscall.EAGAIN) {
		t.Fatal(err)
	}
}

// wantService makes the broker log some events, store a message, and stop.
func wantService(t *testing.T, b *brokertest.Broker) {
	t.Helper()
	for range 5 {
		b.Connect(t).Conn.Close() // each connection is logged
	}
	c := b.Connect(t)
	c.ConfirmMode()
	c.SendConfirmed("", c.Queue("q", brokertest.QueueSpec{Durable: true}), brokertest.Persistent("kept"))
	if code := b.Stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

func TestWhoReadsTheLogHoldsNothingUp(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	t.Run("stands still", func(t *testing.T) {
		t.Parallel()
		name, reader := fifo(t)
		fill(t, reader)
		wantService(t, startRedirected(t, "exec 2>"+name, "--log-level", "debug"))
	})
	t.Run("ends", func(t *testing.T) {
		t.Parallel()
		name, reader := fifo(t)
		b := startRedirected(t, "exec 2>"+name, "--log-level", "debug")
		reader.Close()
		wantService(t, b)
	})
	for _, to := range []string{"2>&-", "2>/dev/full", "<&- 2>&-"} {
		t.Run(to, func(t *testing.T) {
			t.Parallel()
			wantService(t, startRedirected(t, "exec "+to, "--log-level", "debug"))
		})
	}
}

// Printing the listen address must not block the broker from listening.
func TestWhoReadsStdoutHoldsNothingUp(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	name, reader := fifo(t)
	fill(t, reader)
	port := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	b, err := os.OpenFile(name, os.O_WRONLY, 0)
	check(t, err)
	defer b.Close()
	cmd := exec.Command(brokertest.Binary(t), "serve", "--data", t.TempDir(), "--listen", port)
	cmd.Stdout, cmd.Stderr = b, b
	served := &brokertest.Broker{URL: "amqp://guest:guest@" + port + "/", Process: brokertest.StartProcess(t, cmd)}
	defer time.AfterFunc(brokertest.Timeout, served.Kill).Stop()
	check(t, served.AwaitPort(t.Context(), port))
	served.Connect(t).Queue("q", brokertest.QueueSpec{})
	if code := served.Stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

// Like other Unix tools, commands in a pipeline exit when their reader does.
func TestToolsEndWithTheirReader(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	dir := brokertest.StoreOneMessage(t)
	cmd := exec.Command(brokertest.Binary(t), "log", "cat", "--data", dir)
	r, w, err := os.Pipe()
	check(t, err)
	r.Close()
	cmd.Stdout = w
	err = cmd.Run()
	w.Close()
	if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); !ok || status.Signal() != syscall.SIGPIPE {
		t.Errorf("%v, want the end by SIGPIPE", err)
	}
}

// SIGHUP never stops a broker, even if it has no file to reload or its parent
// ignores the signal, as nohup does.
func TestHangupReadsSettingsAgain(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	for _, first := range []string{"trap - HUP", "trap '' HUP"} {
		b := startRedirected(t, first)
		b.Hangup(t, "nothing to reload")
		b.Connect(t).Queue("q", brokertest.QueueSpec{})
	}
}

func TestHangupReadsCertificatesAgain(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	first, second := brokertest.NewAuthority(t), brokertest.NewAuthority(t)
	flags, renewed := first.ServerFlags(t), second.ServerFlags(t)
	b := brokertest.Start(t, t.TempDir(), flags...)
	before := b.OverTLS().ConnectWith(t, amqp.Config{TLSClientConfig: first.ClientConfig(t, nil)})
	replace := func(file, by string) {
		text, err := os.ReadFile(by)
		if err == nil {
			err = os.WriteFile(file, text, 0o600)
		}
		check(t, err)
	}
	for i := 3; i < len(flags); i += 2 { // the values of --tls-cert, --tls-key and --tls-ca
		replace(flags[i], renewed[i])
	}
	b.Hangup(t, "TLS certificates reloaded")
	b.OverTLS().ConnectWith(t, amqp.Config{TLSClientConfig: second.ClientConfig(t, nil)})
	replace(flags[3], "/dev/null")
	b.Hangup(t, "TLS certificates not reloaded")
	b.OverTLS().ConnectWith(t, amqp.Config{TLSClientConfig: second.ClientConfig(t, nil)})
	before.Queue("q", brokertest.QueueSpec{})
}
