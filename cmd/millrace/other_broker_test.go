package main_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// otherBroker is the processes of an AMQP broker that a test runs beside Millrace.
type otherBroker struct {
	url    string
	dir    string
	env    []string
	output lockedBuffer
	pids   []int
	ended  chan struct{} // closed when the broker has ended
}

// start runs a program until the test ends, and tells when it has ended before.
func (r *otherBroker) start(t testing.TB, name string, args ...string) (ended chan struct{}) {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = r.dir, r.env, &r.output, &r.output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	r.pids = append(r.pids, cmd.Process.Pid)
	ended = make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(ended)
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // its folder goes too
		<-ended
	})
	return ended
}

func (r *otherBroker) write(t testing.TB, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// awaitReady waits for the answer to a protocol header, a minute at most.
func (r *otherBroker) awaitReady(port int) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(time.Minute)
	for {
		err := greet(port)
		if err == nil {
			return nil
		}
		select {
		case <-r.ended:
			return errors.New("it ended")
		case <-deadline:
			return err
		case <-tick.C:
		}
	}
}

func greet(port int) error {
	conn, err := net.DialTimeout("tcp", fmt.Sprint("127.0.0.1:", port), time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if _, err := io.WriteString(conn, "AMQP\x00\x00\x09\x01"); err != nil {
		return err
	}
	_, err = readFrame(conn) // connection.start
	return err
}
