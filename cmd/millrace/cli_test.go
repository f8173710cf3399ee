package main_test

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestUnclearCommandLinesAreRefused(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	cases := map[string]struct {
		args  []string
		words []string
	}{
		"unknown command":           {[]string{"dance"}, []string{`"dance"`}},
		"unknown flag":              {[]string{"serve", "--nope"}, []string{"--nope"}},
		"flag without a value":      {[]string{"serve", "--data"}, []string{"--data"}},
		"stray argument":            {[]string{"serve", "extra"}, []string{`"extra"`}},
		"unknown sync level":        {[]string{"serve", "--sync", "maybe"}, []string{"maybe", "disk", "os"}},
		"unknown log level":         {[]string{"serve", "--log-level", "loud"}, []string{"loud", "debug"}},
		"size that is none":         {[]string{"serve", "--segment-size", "64Mibs"}, []string{"64Mibs", "MiB"}},
		"negative period":           {[]string{"serve", "--backup-keep", "-7d"}, []string{"-7d", "positive"}},
		"negative size":             {[]string{"serve", "--retain-bytes", "-1MiB"}, []string{"-1MiB"}},
		"segments too small":        {[]string{"serve", "--segment-size", "1KiB"}, []string{"segment size"}},
		"duration without a unit":   {[]string{"serve", "--retain-time", "10"}, []string{"retain-time"}},
		"duration of unknown unit":  {[]string{"serve", "--retain-time", "5parsecs"}, []string{"5parsecs"}},
		"negative time":             {[]string{"serve", "--retain-time", "-1h"}, []string{"retained time -1h0m0s"}},
		"negative interval":         {[]string{"serve", "--checkpoint-every", "-1s"}, []string{"checkpoint"}},
		"address without a port":    {[]string{"serve", "--listen", "localhost"}, []string{"localhost"}},
		"several faults, one line":  {[]string{"serve", "--sync", "maybe", "--listen", "localhost"}, []string{"maybe", "localhost"}},
		"names with a space":        {[]string{"serve", "--loopback-users", "guest, ann"}, []string{`" ann"`}},
		"empty name of data folder": {[]string{"serve", "--data", ""}, []string{"data folder"}},
	}
	for name, row := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			brokertest.Run(t, row.args...).WantRefusal(t, 2, row.words...)
		})
	}
}

func TestHelpGoesToStdout(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	for command, word := range map[string]string{
		"--help": "serve", "help": "serve", "-h": "serve", "serve --help": "--data", "serve -h": "--data",
		"serve --help all": "--segment-size", "serve -h storage": "--segment-size",
		"log --help": "verify", "version": "millrace", "--version": "millrace",
	} {
		got := brokertest.Run(t, strings.Fields(command)...)
		if got.Code != 0 || got.Stderr != "" || !strings.Contains(got.Stdout, word) {
			t.Errorf("millrace %s: code %d, stderr %q, stdout:\n%s", command, got.Code, got.Stderr, got.Stdout)
		}
	}
	if got := brokertest.Run(t); got.Code != 2 || !strings.Contains(got.Stderr, "serve") {
		t.Errorf("millrace without arguments: code %d, stderr:\n%s", got.Code, got.Stderr)
	}
}

func TestSizesAndDurationsAreReadWithTheirUnits(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(),
		"--segment-size", "64MiB", "--retain-bytes", "1GiB", "--retain-time", "10m", "--checkpoint-every", "500ms",
		"--max-message-size", "20KiB", "--heartbeat", "30s", "--sync", "os", "--log-level", "warn")
	c := b.Connect(t)
	if level := c.Conn.Properties["sync"]; !strings.Contains(b.StartLine, "sync os") {
		t.Errorf("sync level: client is told %v, stdout says %q", level, b.StartLine)
	}
	c.Send("", "q", strings.Repeat("x", 20<<10+1))
	c.WantClosed(406, "PRECONDITION_FAILED - message size 20481 is larger than configured max size 20480")
}

// The start line tells what an operator asks first.
func TestStartLineTellsAddressFolderAndRecovery(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	c.Declare("q", brokertest.QueueSpec{Durable: true})
	c.SendMessage("", "q", brokertest.Persistent("one"))
	c.SendMessage("", "q", brokertest.Persistent("two"))
	c.WantReady("q", 2)
	b = b.Restart(t)
	for _, part := range []string{b.Address(t), b.Dir, "1 queue", "2 messages"} {
		if !strings.Contains(b.StartLine, part) {
			t.Errorf("start line without %q: %s", part, b.StartLine)
		}
	}
}

func TestSignalsEndTheBrokerCleanly(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	for _, signal := range []os.Signal{syscall.SIGTERM, syscall.SIGINT} {
		b := brokertest.Start(t, t.TempDir())
		b.Connect(t)
		_ = b.Cmd.Process.Signal(signal)
		brokertest.Await(t, "end of the process", b.Exited)
		if code := b.Cmd.ProcessState.ExitCode(); code != 0 {
			t.Errorf("%v: exit code %d", signal, code)
		}
	}
}

func TestPortInUseIsToldInOneLine(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer listener.Close()
	address := listener.Addr().String()
	dir := t.TempDir()
	brokertest.Run(t, "serve", "--data", dir, "--listen", address, "--log-level", "error").WantRefusal(t, 1, address, "in use")
	brokertest.Start(t, dir) // the folder is free again
}

func TestDataFolderHasOneUser(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	second := brokertest.Run(t, append(brokertest.ServeArgs(b.Dir), "--log-level", "error")...)
	second.WantRefusal(t, 1, b.Dir, "use")
	b.Connect(t).Queue("q", brokertest.QueueSpec{}) // the first one goes on
	b.Kill()
	brokertest.Start(t, b.Dir) // what a killed process leaves locks nobody out
}

func TestLogVerifyNamesTheDamage(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	dir := brokertest.StoreOneMessage(t)
	if got := brokertest.Run(t, "log", "verify", "--data", dir); got.Code != 0 || got.Stderr != "" {
		t.Fatalf("of a sound log: %+v", got)
	}
	segment := brokertest.FirstSegment(t, dir)
	brokertest.EditFile(t, segment, func(data []byte) { data[bytes.LastIndex(data, []byte("kept"))] ^= 1 })
	if got := brokertest.Run(t, "log", "verify", "--data", dir); got.Code != 1 || !strings.Contains(got.Stdout+got.Stderr, filepath.Base(segment)) {
		t.Errorf("of a damaged log: %+v", got)
	}
	if got := brokertest.Run(t, "log", "verify", "--data", filepath.Join(dir, "nothing here")); got.Code == 0 || got.Stderr == "" {
		t.Errorf("of no log: %+v", got)
	}
}

// The index of a broker that was killed before its first checkpoint is that of the broker before, with the transient
// messages that the start dropped. That is no fault of it.
func TestLogVerifyLeavesOutWhatAStartDropped(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	c.ConfirmMode()
	c.SendConfirmed("", q, amqp.Publishing{DeliveryMode: amqp.Transient, Body: []byte("dropped")})
	c.SendConfirmed("", q, brokertest.Persistent("kept"))
	if code := b.Stop(); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	again := brokertest.Start(t, b.Dir, "--checkpoint-every", brokertest.Never)
	again.Kill()
	if got := brokertest.Run(t, "log", "verify", "--data", b.Dir); got.Code != 0 || !strings.Contains(got.Stdout, "index: 1 queue, 1 message, same as in the log") {
		t.Errorf("%+v", got)
	}
}

// Data that cannot be used is refused, and left as it is.
func TestUnusableDataIsRefused(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	cases := map[string]struct {
		spoil func(t *testing.T, segment string)
		words []string
	}{
		"future format": {
			func(t *testing.T, segment string) {
				brokertest.EditHeader(t, segment, func(header []byte) { header[brokertest.HeaderVersionAt] = 99 })
			},
			[]string{"version 99", "newer millrace"},
		},
		"unknown feature": {
			func(t *testing.T, segment string) {
				brokertest.EditHeader(t, segment, func(header []byte) { header[brokertest.HeaderRequiredAt+3] = 0x80 })
			},
			[]string{"0x80000000", "newer millrace"},
		},
		"renamed": {
			func(t *testing.T, segment string) {
				check(t, os.Rename(segment, filepath.Join(filepath.Dir(segment), "00000000000000000007.seg")))
			},
			[]string{"renamed", "verify"},
		},
		"unreadable, and the index knows its records": {
			func(t *testing.T, segment string) {
				brokertest.EditFile(t, segment, func(data []byte) {
					for i := range data {
						data[i] = byte(i*7 + 1)
					}
				})
			},
			[]string{"records up to", "missing or damaged"},
		},
	}
	for name, row := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := brokertest.StoreOneMessage(t)
			row.spoil(t, brokertest.FirstSegment(t, dir))
			before := brokertest.DescribeFiles(t, filepath.Join(dir, "log"))
			got := brokertest.Run(t, append(brokertest.ServeArgs(dir), "--log-level", "error")...)
			got.WantRefusal(t, 1, append(row.words, filepath.Join(dir, "log"))...)
			if after := brokertest.DescribeFiles(t, filepath.Join(dir, "log")); after != before {
				t.Errorf("the refused start changed the log:\n%s\nwas\n%s", after, before)
			}
		})
	}
}

// A damaged header costs nothing and stops nothing: the records vouch for
// themselves, and for what the header said.
func TestDamagedSegmentHeaderIsRewritten(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	for name, offset := range map[string]int{"magic": 0, "version": 8, "epoch": 40, "base": 48} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := brokertest.StoreOneMessage(t)
			segment := brokertest.FirstSegment(t, dir)
			brokertest.EditFile(t, segment, func(data []byte) { data[offset] ^= 0xFF })
			b := brokertest.Start(t, dir, "--log-level", "warn")
			b.Connect(t).WantReady("q", 1)
			for _, told := range []string{"corruption in synced records", "damaged header rewritten", segment} {
				b.AwaitLog(t, told)
			}
			b = b.Restart(t)
			b.Connect(t).WantBodies("q", "kept")
		})
	}
}

func TestUnusableDataPathIsRefused(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	file := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(file, []byte("not a folder"), 0o644))
	for name, dir := range map[string]string{
		"a file": file, "below a file": filepath.Join(file, "data"), "where nothing can be made": "/proc/data",
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.Run(t, append(brokertest.ServeArgs(dir), "--log-level", "error")...).WantRefusal(t, 1, filepath.Dir(dir))
		})
	}
	t.Run("without permission", func(t *testing.T) {
		dir := t.TempDir()
		check(t, os.Chmod(dir, 0))
		command := slices.Concat([]string{brokertest.Binary(t)}, brokertest.ServeArgs(dir), []string{"--log-level", "error"})
		if os.Geteuid() == 0 { // root ignores the mode unless it gives up these capabilities
			if _, err := exec.LookPath("setpriv"); err != nil {
				t.Skip("root needs setpriv")
			}
			const without = "-dac_override,-dac_read_search"
			command = slices.Concat([]string{"setpriv", "--bounding-set=" + without, "--inh-caps=" + without}, command)
		}
		brokertest.RunBinary(t, command[0], command[1:]...).WantRefusal(t, 1, dir, "permission")
	})
}
