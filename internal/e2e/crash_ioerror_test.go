package e2e_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// failFrom makes a system call of the running broker fail from now on, as on a
// broken disk.
func failFrom(t *testing.T, b *brokertest.Broker, call string) {
	t.Helper()
	path, err := exec.LookPath("strace")
	if err != nil {
		t.Skip("strace, which injects the errors, is not installed")
	}
	cmd := exec.Command(path, "-f", "-o", "/dev/null", "-e", "trace="+call, "-e", "inject="+call+":error=EIO", "-p", fmt.Sprint(b.PID()))
	attached := make(chan string, 1)
	cmd.Stderr = proc.EachLine(func(line string) {
		select {
		case attached <- line:
		default:
		}
	})
	brokertest.StartProcess(t, cmd)
	// The first line covers all existing threads; new threads are attached as
	// they start.
	if line := brokertest.Await(t, "strace", attached).Value; !strings.Contains(line, "attached") {
		lane.Unsupported(t, "strace may not attach here: %s", line)
	}
}

// A failed write or sync is never retried: the broker stops confirming, logs
// the cause and exits with an error. All confirmed messages survive the
// restart. The same holds if fallocate fails, except that confirms continue
// until a new segment is needed.
func TestDiskThatFailsEndsTheBrokerAndCostsNothingConfirmed(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	rounds, looked := 0, 0
	for _, call := range []string{"pwrite64", "fdatasync", "fallocate"} {
		t.Run(call, func(t *testing.T) {
			b, err := brokertest.Launch(brokertest.Binary(t), t.TempDir(), "--segment-size", "64KiB", "--checkpoint-every", "50ms")
			check(t, err)
			t.Cleanup(b.Kill)
			const sent = 150
			c := fillSegments(t, b, sent)
			confirms := c.NotifyPublish(make(chan amqp.Confirmation, 100))
			confirmed := sent
			failFrom(t, b, call)
			for n := range 20 {
				if c.PublishWithContext(context.Background(), "", "q", false, false, brokertest.Persistent(bodyOf(sent+n))) != nil {
					break // the connection is gone
				}
			}
			select {
			case <-b.Exited:
			case <-time.After(brokertest.Timeout):
				t.Fatalf("the broker goes on; stderr:\n%s", &b.Stderr)
			}
			if code := b.Cmd.ProcessState.ExitCode(); code != 1 {
				t.Errorf("exit code %d", code)
			}
			for confirm := range confirms { // closed with the connection
				if confirm.Ack && call == "fallocate" {
					confirmed = int(confirm.DeliveryTag)
				} else if confirm.Ack {
					t.Errorf("publish %d was confirmed", confirm.DeliveryTag)
				}
			}
			text := b.Stderr.String()
			for _, want := range []string{"the log has stopped", "input/output error", "millrace serve: "} {
				if !strings.Contains(text, want) {
					t.Errorf("stderr does not say %q:\n%s", want, text)
				}
			}
			if fault := brokertest.ProcessFault(text); fault != "" {
				t.Errorf("broker: %s", fault)
			}
			again := brokertest.Start(t, b.Dir)
			came, _ := readWhole(t, again)
			for n := range confirmed {
				if !came[n] {
					t.Errorf("LOST message %d", n)
				}
			}
			rounds++
			looked += confirmed
		})
	}
	t.Logf("crash: %d rounds, 0 cut points, %[1]d faults, %d looked for, 0 lost", rounds, looked)
}

// A removed log file stays open, so the broker keeps serving all of it, and can write it back.
func TestFileRemovedUnderTheBrokerLosesNothing(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	const sent = 120
	b := brokertest.Start(t, t.TempDir(), "--segment-size", "64KiB", "--retain-bytes", "100MiB", "--checkpoint-every", "20ms")
	c := fillSegments(t, b, sent)
	files := brokertest.SegmentFiles(t, b.Dir)
	gone := files[len(files)/2]
	check(t, os.Remove(gone))
	c.SendConfirmed("", "q", brokertest.Persistent(bodyOf(sent))) // the log still accepts writes
	for n := range sent + 1 {
		d, ok, err := c.Get("q", false)
		if err != nil || !ok || string(d.Body) != bodyOf(n) {
			t.Fatalf("message %d: %v, %v", n, ok, err)
		}
	}
	c.Disconnect() // requeues the messages
	if code := b.Stop(); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	if text := b.Stderr.String(); !strings.Contains(text, "written back") {
		t.Errorf("stderr does not report the removal:\n%s", text)
	}
	if got := brokertest.Run(t, "log", "verify", "--data", b.Dir); got.Code != 0 {
		t.Errorf("log verify finds faults:\n%s", got.Stdout)
	}
	came, _ := readWhole(t, brokertest.Start(t, b.Dir))
	if len(came) != sent+1 {
		t.Errorf("%d of %d messages came", len(came), sent+1)
	}
	t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", len(came)+sent+1)
}
