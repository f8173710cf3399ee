package e2e_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	direct "github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestQueuesMoveToAnotherBrokerByteForByte(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	from, to := brokertest.Start(t, t.TempDir()), brokertest.Start(t, t.TempDir())
	old, now := from.Connect(t), to.Connect(t)
	for _, c := range []*brokertest.Client{old, now} {
		for _, queue := range []string{"moved", "copied", "empty", "stays"} {
			c.Declare(queue, brokertest.QueueSpec{Durable: true})
		}
	}
	old.Bind("moved", "", "amq.fanout", nil)
	old.Bind("stays", "", "amq.fanout", nil)
	publisher, err := direct.NewPublisher(dialClient(t, from.URL), direct.PublisherConfig{})
	check(t, err)
	const many = 1700 // several batches
	for i := range many {
		properties, body := everyProperty(i), bytes.Repeat([]byte{byte(i)}, i)
		if i%100 == 0 {
			properties.Headers["CC"] = []any{"copied"} // the move must not route to this key again
		}
		if _, err := publisher.Publish(t.Context(), direct.Publishing{
			Keys: amqp.MakeKeys("amq.fanout", ""), Header: amqp.AppendHeader(nil, uint64(len(body)), &properties), Body: body,
		}); err != nil {
			t.Fatal(err)
		}
	}
	check(t, publisher.Wait(t.Context()))

	got := brokertest.Run(t, "move", "moved", "copied", "empty", "--from-url", from.URL, "--to-url", to.URL)
	if want := fmt.Sprintf("moved %d messages from 3 queues", many); got.Code != 0 || !strings.Contains(got.Stdout, want) {
		t.Fatalf("code %d, stdout %q, stderr %q", got.Code, got.Stdout, got.Stderr)
	}
	old.WantReady("moved", 0)
	old.WantReady("stays", many)
	now.WantReady("copied", 0)
	if !slices.Equal(drainRaw(t, to.URL, "moved"), drainRaw(t, from.URL, "stays")) {
		t.Error("messages came in another order, or changed")
	}
}

func TestAMoveThatCannotGoOnLeavesMessagesWhereTheyAre(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	from, to := brokertest.Start(t, t.TempDir()), brokertest.Start(t, t.TempDir())
	old, now := from.Connect(t), to.Connect(t)
	old.Declare("q", brokertest.QueueSpec{Durable: true})
	old.SendAll("", "q", "1", "2", "3")
	old.WantReady("q", 3)
	move := func() brokertest.Result {
		return brokertest.Run(t, "move", "q", "--from-url", from.URL, "--to-url", to.URL)
	}
	move().WantRefusal(t, 1, `"q"`, "declare it there")
	old.WantReady("q", 3)

	now.Declare("q", brokertest.QueueSpec{Durable: true, Args: amqp091.Table{"x-max-length": 2, "x-overflow": "reject-publish"}})
	if got := move(); got.Code != 1 || !strings.Contains(got.Stderr, "a queue is full") {
		t.Errorf("code %d, stderr %q", got.Code, got.Stderr)
	}
	old.WantBodies("q", "3")
	now.WantBodies("q", "1", "2")
}

func TestAMoveFollowsProducersUntilItIsInterrupted(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	from, to := brokertest.Start(t, t.TempDir()), brokertest.Start(t, t.TempDir())
	old, now := from.Connect(t), to.Connect(t)
	for _, c := range []*brokertest.Client{old, now} {
		c.Declare("q", brokertest.QueueSpec{Durable: true})
		c.Declare("deleted", brokertest.QueueSpec{Durable: true})
	}
	moving := startMove(t, "q", "deleted", "--from-url", from.URL, "--to-url", to.URL)
	for i := range 3 { // the move goes idle between messages
		old.Send("", "q", fmt.Sprint(i))
		now.WantBodies("q", fmt.Sprint(i))[0].Ack(false)
		if i == 0 {
			_, err := old.QueueDelete("deleted", false, false, false)
			old.Must(err)
		}
	}
	if out := moving.stop(0); !strings.Contains(out, "moved 3 messages from 2 queues") {
		t.Errorf("it says %q", out)
	}
	old.WantReady("q", 0)
}

func TestAFollowedMoveReportsWhatStaysBehind(t *testing.T) {
	from, to, old, now := twoBrokers(t)
	now.Declare("q", brokertest.QueueSpec{Durable: true})
	old.ConfirmMode()
	for _, queue := range []string{"scheduled", "unacked", "paused"} {
		old.Declare(queue, brokertest.QueueSpec{Durable: true})
		now.Declare(queue, brokertest.QueueSpec{Durable: true})
	}
	old.SendConfirmed("", "scheduled", amqp091.Publishing{Headers: amqp091.Table{"x-opt-delivery-delay": 3_600_000}})
	old.SendConfirmed("", "unacked", brokertest.Persistent("1"))
	_, _, err := old.Get("unacked", false)
	old.Must(err)
	moving := startMove(t, "q", "scheduled", "unacked", "paused", "--from-url", from.URL, "--to-url", to.URL)
	now.WantReady("q", 3)
	from.Operate(t, "queue", "pause", "paused")
	old.SendConfirmed("", "paused", brokertest.Persistent("1"))
	moving.wantFailure("moved 3 messages", "'scheduled' still has 1 scheduled", "'unacked' still has 1 message unacked", "paused still has 1 message")
}

func TestAFollowedMoveReportsWhatTheTargetDrops(t *testing.T) {
	from, to, old, now := twoBrokers(t)
	now.Declare("q", brokertest.QueueSpec{Durable: true, Args: amqp091.Table{"x-message-ttl": 0}})
	old.Declare("last", brokertest.QueueSpec{Durable: true})
	now.Declare("last", brokertest.QueueSpec{Durable: true})
	moving := startMove(t, "q", "last", "--from-url", from.URL, "--to-url", otherAddress(t, to, true))
	old.WantReady("q", 0)
	old.Send("", "last", "4")
	now.WantReady("last", 1)
	moving.wantFailure("moved 4 messages", "queue q lacks 3 messages")
}

func TestAFollowedMoveGoesOnWhenAQueueIsFull(t *testing.T) {
	from, to, old, now := twoBrokers(t)
	now.Declare("q", brokertest.QueueSpec{Durable: true})
	old.Declare("full", brokertest.QueueSpec{Durable: true})
	now.Declare("full", refusingQueue(2))
	const many = 1200 // more than the prefetch
	for i := range many {
		old.Send("", "full", fmt.Sprint(i))
	}
	old.WantReady("full", many)
	moving := startMove(t, "q", "full", "--from-url", from.URL, "--to-url", to.URL)
	old.WantReady("full", many-2-1000)
	old.Send("", "q", "4")
	now.WantBodies("q", "1", "2", "3", "4")
	moving.wantFailure("moved 6 messages", "queue full is full")
	old.WantReady("q", 0)
	old.WantReady("full", many-2)
	if first, _, err := old.Get("full", false); err != nil || string(first.Body) != "2" || first.Redelivered {
		t.Errorf("the source's first message is %q, redelivered %t, %v", first.Body, first.Redelivered, err)
	}
	now.WantReady("full", 2)

	// With no other queue to move, the command ends by itself.
	if got := brokertest.Run(t, "move", "full", "--follow", "--from-url", from.URL, "--to-url", to.URL); got.Code != 1 || !strings.Contains(got.Stderr, "a queue is full") {
		t.Errorf("code %d, stderr %q", got.Code, got.Stderr)
	}
}

func TestAMoveGoesOnWhenTemporaryQueuesVanish(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	from, to := brokertest.Start(t, t.TempDir()), brokertest.Start(t, t.TempDir())
	old, now := from.Connect(t), to.Connect(t)
	file := filepath.Join(t.TempDir(), "definitions.json")
	old.Must(os.WriteFile(file, []byte(`{"queues": [{"name": "tasks"}, {"name": "nowhere"}, {"name": "pidbox", "auto_delete": true},
		{"name": "events", "arguments": {"x-expires": 60000}}, {"name": "results", "durable": false}]}`), 0o600))
	old.Declare("pidbox", brokertest.QueueSpec{})
	for _, queue := range []string{"tasks", "events", "results"} {
		old.Declare(queue, brokertest.QueueSpec{})
		now.Declare(queue, brokertest.QueueSpec{})
	}
	moving := startMove(t, "--definitions", file, "--from-url", from.URL, "--to-url", to.URL)
	old.Send("", "events", "moves")
	now.WantReady("events", 1)
	_, err := now.QueueDelete("events", false, false, false)
	now.Must(err)
	for _, queue := range []string{"results", "events", "tasks", "results"} {
		old.Send("", queue, "later")
	}
	now.WantReady("results", 2)
	now.WantReady("tasks", 1)
	old.WantReady("events", 1)
	if out := moving.stop(1); !strings.Contains(out, "moved 4 messages") || !strings.Contains(out, "1 message left at the source") {
		t.Errorf("it says %q", out)
	}
	now.WantReady("results", 2)
}

// follower is a running 'millrace move --follow'.
type follower struct {
	t testing.TB
	*proc.Process
}

func startMove(t testing.TB, args ...string) *follower {
	t.Helper()
	return startFollower(t, exec.Command(brokertest.Binary(t), append([]string{"move", "--follow"}, args...)...))
}

func startFollower(t testing.TB, cmd *exec.Cmd) *follower {
	t.Helper()
	return &follower{t, brokertest.StartProcess(t, cmd)}
}

// stop interrupts the command, expects a clean exit, and returns its output.
func (f *follower) stop(wantCode int) string {
	f.t.Helper()
	if code := f.Stop(3 * time.Minute); code != wantCode {
		f.t.Errorf("move: exit code %d, want %d", code, wantCode)
	}
	return f.Output.String()
}

// wantFailure interrupts the command, and expects exit code 1 and some texts in its output.
func (f *follower) wantFailure(texts ...string) {
	f.t.Helper()
	out := f.stop(1)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			f.t.Errorf("move: output lacks %q:\n%s", text, out)
		}
	}
}
