package e2e_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// bodyOf returns the n-th body for tests with damaged files. Some bodies are
// sent from the log's mapping and some are copied. They do not compress away.
func bodyOf(n int) string {
	chance := rand.New(rand.NewPCG(uint64(n), 1))
	letters := make([]byte, 100+n%3*6000)
	for i := range letters {
		letters[i] = byte('a' + chance.IntN(26))
	}
	return fmt.Sprintf("%d %s", n, letters)
}

// fillSegments stores n messages in the queue "q" of a broker with small segments.
func fillSegments(t *testing.T, b *brokertest.Broker, n int) *brokertest.Client {
	t.Helper()
	c := b.Connect(t)
	c.Declare("q", brokertest.QueueSpec{Durable: true})
	c.ConfirmMode()
	for i := range n {
		c.SendConfirmed("", "q", brokertest.Persistent(bodyOf(i)))
	}
	return c
}

// readWhole gets all messages from "q", reconnecting if needed, and reports
// which arrived. Each must be intact.
func readWhole(t *testing.T, b *brokertest.Broker) (came map[int]bool, connections int) {
	t.Helper()
	came = map[int]bool{}
	for connections < 50 {
		connections++
		if !readSome(t, b, came) {
			continue
		}
		return came, connections
	}
	t.Fatalf("the queue does not run empty; stderr of the broker:\n%s", &b.Stderr)
	return nil, 0
}

// readSome gets messages until the queue is empty or the connection fails.
func readSome(t *testing.T, b *brokertest.Broker, came map[int]bool) (empty bool) {
	t.Helper()
	conn, err := amqp.Dial(b.URL)
	if err != nil {
		t.Fatalf("%v; stderr of the broker:\n%s", err, &b.Stderr)
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return false
	}
	for {
		d, ok, err := ch.Get("q", false)
		if err != nil {
			return false
		}
		if !ok {
			info, err := ch.QueueDeclarePassive("q", true, false, false, false, nil)
			if err != nil {
				return false
			}
			if info.Messages == 0 {
				return true
			}
			continue // a message was dropped or is waiting for the disk
		}
		n := -1
		fmt.Sscan(string(d.Body), &n)
		if n < 0 || string(d.Body) != bodyOf(n) {
			t.Errorf("a message came that nobody sent: %.40q, %d bytes", d.Body, len(d.Body))
		}
		if came[n] && !d.Redelivered {
			t.Errorf("message %d came twice", n)
		}
		came[n] = true
		if err := d.Ack(false); err != nil {
			return false
		}
	}
}

// Reading a mapped file that was truncated under the broker raises SIGBUS.
func TestFileCutShortUnderTheBrokerCostsOnlyItsMessages(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	const sent = 120
	for name, which := range map[string]func(files []string) string{
		"sealed": func(files []string) string { return files[len(files)/2] },
		"active": func(files []string) string { return files[len(files)-1] },
	} {
		for _, to := range []int64{0, brokertest.SegmentHeaderSize, 20000} {
			if name == "active" && to > brokertest.SegmentHeaderSize {
				continue // a message end clobbered by the next append is not checked this soon
			}
			t.Run(fmt.Sprint(name, " to ", to), func(t *testing.T) {
				t.Parallel()
				b := brokertest.Start(t, t.TempDir(), "--segment-size", "64KiB", "--retain-bytes", "100MiB")
				c := fillSegments(t, b, sent)
				cut := which(brokertest.SegmentFiles(t, b.Dir))
				check(t, os.Truncate(cut, to))
				came, _ := readWhole(t, b)
				if len(came) == sent || len(came) < sent-25 {
					t.Errorf("%d of %d messages came, one file of 64 KiB was cut", len(came), sent)
				}
				c.SendConfirmed("", "q", brokertest.Persistent(bodyOf(sent))) // the log still accepts writes
				b.AwaitLog(t, cut)
				if fault := brokertest.ProcessFault(b.Stderr.String()); fault != "" {
					t.Errorf("broker: %s", fault)
				}
				if got := brokertest.Run(t, "log", "verify", "--data", b.Dir); name == "sealed" && (got.Code == 0 || !strings.Contains(got.Stdout+got.Stderr, cut)) {
					t.Errorf("log verify: exit code %d\n%s%s", got.Code, got.Stdout, got.Stderr)
				}
				if code := b.Stop(); code != 0 {
					t.Errorf("exit code %d; stderr:\n%s", code, &b.Stderr)
				}
				again := brokertest.Start(t, b.Dir, "--repair") // a file truncated to zero needs --repair
				if came, _ := readWhole(t, again); !came[sent] {
					t.Error("message published after the damage is not there")
				}
				again.Kill() // skips verifying the damaged log at shutdown
				t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", len(came)+1)
			})
		}
	}
}

// Unreadable messages are not dropped: they are delivered once the file is
// restored.
func TestMessagesOfAFileThatIsPutBackCome(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	const sent = 120
	b := brokertest.Start(t, t.TempDir(), "--segment-size", "64KiB", "--retain-bytes", "100MiB")
	fillSegments(t, b, sent)
	files := brokertest.SegmentFiles(t, b.Dir)
	cut := files[len(files)/2]
	whole, err := os.ReadFile(cut)
	check(t, err)
	check(t, os.Truncate(cut, brokertest.SegmentHeaderSize))
	came, _ := readWhole(t, b)
	if len(came) == sent {
		t.Fatal("no message was missing")
	}
	check(t, os.WriteFile(cut, whole, 0o640))
	again := b.Restart(t, "--segment-size", "64KiB", "--retain-bytes", "100MiB") // deferred messages are ready after a restart
	rest, _ := readWhole(t, again)
	for n := range sent {
		if !came[n] && !rest[n] {
			t.Errorf("message %d never came", n)
		}
	}
	t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", sent)
}

func TestOldFileCutShortUnderTheBrokerCostsOnlyItsMessages(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	for _, to := range []int64{0, brokertest.SegmentHeaderSize} {
		t.Run(fmt.Sprint(to), func(t *testing.T) {
			b := brokertest.Start(t, t.TempDir(), "--segment-size", "64KiB", "--retain-bytes", "0", "--checkpoint-every", "10ms")
			(&flipRun{t: t, b: b, relocated: true}).fill()
			b = b.Restart(t, "--segment-size", "64KiB", "--checkpoint-every", brokertest.Never)
			cut := brokertest.OldFiles(t, b.Dir)[0]
			check(t, os.Truncate(cut, to))
			came, _ := readWhole(t, b)
			if len(came) == flipSent || !came[0] {
				t.Errorf("%d of %d messages came, an old-generation file was cut", len(came), flipSent)
			}
			c := b.Connect(t)
			c.ConfirmMode()
			c.SendConfirmed("", "q", brokertest.Persistent(bodyOf(flipSent))) // the log still accepts writes
			c.Disconnect()
			if came, _ := readWhole(t, b); !came[flipSent] {
				t.Error("a message published after the damage did not come")
			}
			b.AwaitLog(t, cut)
			if fault := brokertest.ProcessFault(b.Stderr.String()); fault != "" {
				t.Errorf("broker: %s", fault)
			}
			if got := brokertest.Run(t, "log", "verify", "--data", b.Dir); got.Code == 0 || !strings.Contains(got.Stdout+got.Stderr, cut) {
				t.Errorf("log verify: exit code %d\n%s%s", got.Code, got.Stdout, got.Stderr)
			}
			if code := b.Stop(); code != 0 {
				t.Errorf("exit code %d; stderr:\n%s", code, &b.Stderr)
			}
			t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", len(came)+1)
		})
	}
}
