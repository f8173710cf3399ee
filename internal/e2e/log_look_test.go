package e2e_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// lookLoad publishes to a running broker. Most messages go to a queue whose
// consumer keeps up, so files are constantly compacted and retired. Every 20th
// goes to a queue with no consumer.
type lookLoad struct {
	t         *testing.T
	b         *brokertest.Broker
	sent      atomic.Int64 // to the slow queue
	confirmed atomic.Int64 // confirmed messages among those sent
	stop      atomic.Bool
	running   sync.WaitGroup
}

// lookBody is the body of the slow queue's nth message, counted from 1.
func lookBody(n int64) string { return strings.Repeat(fmt.Sprintf("%d;", n), 100) }

func startLookLoad(t *testing.T, b *brokertest.Broker) *lookLoad {
	l := &lookLoad{t: t, b: b}
	c := b.Connect(t)
	c.Declare("slow", brokertest.QueueSpec{Durable: true})
	c.Declare("work", brokertest.QueueSpec{Durable: true})
	deliveries, err := c.Consume("work", "worker", false, false, false, false, nil)
	c.Must(err)
	c.Must(c.Qos(1000, 0, false))
	l.running.Go(func() {
		for d := range deliveries {
			if err := d.Ack(false); err != nil {
				return
			}
		}
	})
	publisher := b.Connect(t).Chan
	publisher.ConfirmMode()
	l.running.Go(func() {
		for !l.stop.Load() {
			l.publish(publisher)
		}
		if err := c.Cancel("worker", false); err != nil { // ends the deliveries
			t.Errorf("cancel: %v", err)
		}
	})
	return l
}

// publish sends one message to the slow queue and several to the consumed
// queue, and waits for the confirms.
func (l *lookLoad) publish(c *brokertest.Chan) {
	var confirms []*amqp.DeferredConfirmation
	n := l.sent.Add(1)
	for i := range 20 {
		queue, body := "work", strings.Repeat("work", 300)
		if i == 0 {
			queue, body = "slow", lookBody(n)
		}
		confirm, err := c.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{
			DeliveryMode: amqp.Persistent, MessageId: fmt.Sprintf("%s-%d", queue, n), Body: []byte(body),
		})
		if err != nil {
			l.t.Errorf("publish: %v", err)
			l.stop.Store(true)
			return
		}
		confirms = append(confirms, confirm)
	}
	ctx, cancel := context.WithTimeout(context.Background(), brokertest.Timeout)
	defer cancel()
	for _, confirm := range confirms {
		if ok, err := confirm.WaitContext(ctx); !ok || err != nil {
			l.t.Errorf("not confirmed: %v", err)
			l.stop.Store(true)
			return
		}
	}
	l.confirmed.Store(n)
}

func (l *lookLoad) finish() {
	l.stop.Store(true)
	l.running.Wait()
}

// lookMessage is a message as printed in a line of JSON.
type lookMessage struct {
	LSN        uint64
	Kind       string
	Messages   int64
	Body       string
	Properties struct {
		MessageID string `json:"message_id"`
	}
}

func lookLine(t *testing.T, line string) (m lookMessage) {
	t.Helper()
	if err := json.Unmarshal([]byte(line), &m); err != nil {
		t.Errorf("%s: %v", line, err)
	}
	return m
}

// Log inspection commands give correct results while a running broker compacts,
// retires and reuses files. They do not disturb the broker.
func TestLookingIntoALogBesideABrokerUnderLoad(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), "--segment-size", "256KiB", "--retain-bytes", "0", "--checkpoint-every", "200ms")
	l := startLookLoad(t, b)
	defer l.finish()
	relocated := func() bool {
		old, err := filepath.Glob(filepath.Join(b.Dir, "log", "*.old"))
		return err == nil && len(old) > 0
	}
	brokertest.Eventually(t, "relocation", relocated)
	for range 8 {
		l.checkQueue()
		l.checkCat()
		if lines := brokertest.LogCommand(t, b.Dir, "stat"); len(lines) < 10 {
			t.Errorf("stat: %q", lines)
		}
		if lines := brokertest.LogCommand(t, b.Dir, "ls"); len(lines) < 3 {
			t.Errorf("ls: %q", lines)
		}
		brokertest.LogCommand(t, b.Dir, "ls", "--quick", "--json")
		brokertest.LogCommand(t, b.Dir, "queue", "work")
		if lines := brokertest.LogCommand(t, b.Dir, "tail", "-n", "5", "--json"); len(lines) != 5 {
			t.Errorf("tail: %q", lines)
		}
		brokertest.LogCommand(t, b.Dir, "cat", "--header", "nothing", "--where", "size > 5000")
	}
	l.finish()
	if text := b.Stderr.String(); strings.Contains(text, "level=ERROR") || strings.Contains(text, "level=WARN") {
		t.Errorf("the broker noticed:\n%s", text)
	}
	l.checkAtRest()
}

// checkQueue compares the reported contents of the slow queue with the messages
// sent to it.
func (l *lookLoad) checkQueue() {
	t := l.t
	least := l.confirmed.Load()
	lines := brokertest.LogCommand(t, l.b.Dir, "queue", "slow", "--limit", "0", "--json")
	most := l.sent.Load()
	if len(lines) == 0 {
		t.Error("log queue told nothing")
		return
	}
	state := lookLine(t, lines[0])
	if state.Messages < least || state.Messages > most || int64(len(lines)-1) != state.Messages {
		t.Errorf("the queue has %d to %d messages; said %d, and %d shown", least, most, state.Messages, len(lines)-1)
	}
	for i, line := range lines[1:] {
		if m := lookLine(t, line); m.Body != lookBody(int64(i+1)) {
			t.Errorf("message %d is %.80s", i+1, line)
			return
		}
	}
	oldest := lookLine(t, lines[1])
	text := strings.Join(brokertest.LogCommand(t, l.b.Dir, "explain", fmt.Sprint(oldest.LSN)), "")
	if !strings.Contains(text, `message-id "slow-1"`) || !strings.Contains(text, "still in the queue") || !strings.Contains(text, "the default exchange") {
		t.Errorf("explain %d:\n%s", oldest.LSN, text)
	}
}

// checkCat expects all messages of the slow queue, in order.
func (l *lookLoad) checkCat() {
	t := l.t
	least := l.confirmed.Load()
	n, last := int64(0), uint64(0)
	for _, line := range brokertest.LogCommand(t, l.b.Dir, "cat", "--queue", "slow", "--kind", "publish", "--json") {
		n++
		m := lookLine(t, line)
		if m.Properties.MessageID != fmt.Sprintf("slow-%d", n) || m.Body != lookBody(n) || m.LSN <= last {
			t.Errorf("message %d is %.200s", n, line)
			return
		}
		last = m.LSN
	}
	if n < least || n > l.sent.Load() {
		t.Errorf("%d messages of %d to %d", n, least, l.sent.Load())
	}
}

// checkAtRest checks that nothing is missing once the broker is idle.
func (l *lookLoad) checkAtRest() {
	if code := l.b.Stop(); code != 0 {
		l.t.Errorf("exit code %d", code)
	}
	lines := brokertest.LogCommand(l.t, l.b.Dir, "queue", "slow", "--json", "--limit", "1")
	if m := lookLine(l.t, lines[0]); m.Messages != l.sent.Load() {
		l.t.Errorf("%d messages, want %d", m.Messages, l.sent.Load())
	}
}

// Log inspection commands neither modify the data folder nor need the index.
func TestLookingIntoALogChangesNothing(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	q := c.Declare("q", brokertest.QueueSpec{Durable: true})
	c.ConfirmMode()
	for range 3 {
		c.SendConfirmed("", q, brokertest.Persistent("m"))
	}
	b.Kill() // leave the log's tail as after a crash
	commands := [][]string{
		{"ls"}, {"ls", "--quick"}, {"stat"}, {"cat"}, {"tail", "-n", "3"}, {"queue", "q"}, {"queue", "q", "--at", "2099-01-01T00:00:00Z", "--json"},
	}
	var said []string
	for _, index := range []string{"sound", "missing", "garbage"} {
		switch folder := filepath.Join(b.Dir, "index"); index {
		case "missing":
			c.Must(os.RemoveAll(folder))
		case "garbage":
			c.Must(os.MkdirAll(folder, 0o755))
			for _, name := range []string{"CURRENT", "MANIFEST-000001", "000002.log"} {
				c.Must(os.WriteFile(filepath.Join(folder, name), []byte("garbage"), 0o644))
			}
		}
		before := folderState(t, b.Dir)
		for i, args := range commands {
			text := strings.Join(brokertest.LogCommand(t, b.Dir, args...), "")
			if index == "sound" {
				said = append(said, text)
			} else if said[i] != text {
				t.Errorf("with the index %s, log %v said\n%s\nand before\n%s", index, args, text, said[i])
			}
		}
		if after := folderState(t, b.Dir); after != before {
			t.Errorf("with the index %s, the folder was\n%s\nand is\n%s", index, before, after)
		}
	}
}

// folderState lists all files with their modification times.
func folderState(t *testing.T, dir string) string {
	t.Helper()
	var text strings.Builder
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			fmt.Fprintf(&text, "%s %s %d %s\n", path, info.Mode(), info.Size(), info.ModTime().Format(time.RFC3339Nano))
		}
		return err
	})
	check(t, err)
	return text.String()
}

// log tail -f prints records as a running broker appends them. It exits cleanly
// when interrupted or when its reader exits.
func TestTailFollowsARunningBroker(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	q := c.Declare("q", brokertest.QueueSpec{Durable: true})
	c.ConfirmMode()
	c.SendConfirmed("", q, brokertest.Persistent("before"))
	for _, end := range []string{"interrupt", "pipe"} {
		follower := exec.Command(brokertest.Binary(t), "log", "tail", "-f", "-n", "1", "--kind", "publish", "-o", "raw", "--data", b.Dir)
		follower.SysProcAttr = platform.EndWithParent(&syscall.SysProcAttr{}, syscall.SIGKILL)
		var stderr bytes.Buffer
		follower.Stderr = &stderr
		out, err := follower.StdoutPipe()
		c.Must(err)
		c.Must(follower.Start())
		timer := time.AfterFunc(brokertest.Timeout, func() { _ = follower.Process.Kill() })
		lines := bufio.NewScanner(out)
		for i, want := range []string{"before", "one", "two", "before"} {
			if i > 0 {
				c.SendConfirmed("", q, brokertest.Persistent(want))
			}
			if !lines.Scan() || lines.Text() != want {
				t.Fatalf("%s: line %d is %q, want %q; %s", end, i, lines.Text(), want, &stderr)
			}
		}
		if end == "interrupt" {
			c.Must(follower.Process.Signal(os.Interrupt))
		} else {
			c.Must(out.Close())
		}
		if err := follower.Wait(); err != nil || stderr.Len() > 0 {
			t.Errorf("%s: %v: %s", end, err, &stderr)
		}
		if !timer.Stop() {
			t.Errorf("%s: it did not end", end)
		}
	}
}
