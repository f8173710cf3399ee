package e2e_test

import (
	"bytes"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// otherAddress returns the URL of a proxy to a broker. With foreign it hides the transfer extension, so that the broker is treated like
// RabbitMQ.
func otherAddress(t *testing.T, b *brokertest.Broker, foreign bool) string {
	t.Helper()
	address := b.Address(t)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	relay := func(client net.Conn) {
		server, err := net.Dial("tcp", address)
		if err != nil {
			t.Error(err)
			return
		}
		running.Go(func() {
			defer server.Close()
			_, _ = io.Copy(server, client)
		})
		var first bytes.Buffer // connection.start
		_, _ = brokertest.ReadFrame(io.TeeReader(server, &first))
		start := first.Bytes()
		if foreign {
			start = bytes.Replace(start, []byte(amqp.TransferProperty), []byte(strings.ToUpper(amqp.TransferProperty)), 1)
		}
		_, _ = io.Copy(client, io.MultiReader(bytes.NewReader(start), server))
	}
	return strings.Replace(b.URL, address, brokertest.Serve(t, relay), 1)
}

// twoBrokers starts two brokers. The first has the messages 1, 2 and 3 in a quorum queue q, which drops them at their first failed delivery.
func twoBrokers(t *testing.T) (from, to *brokertest.Broker, old, now *brokertest.Client) {
	t.Helper()
	brokertest.NeedsProcess(t)
	t.Parallel()
	from, to = brokertest.Start(t, t.TempDir()), brokertest.Start(t, t.TempDir())
	old, now = from.Connect(t), to.Connect(t)
	old.Declare("q", brokertest.QueueSpec{Durable: true, Args: amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 0}})
	old.SendAll("", "q", "1", "2", "3")
	old.WantReady("q", 3)
	return from, to, old, now
}

func refusingQueue(most int) brokertest.QueueSpec {
	return brokertest.QueueSpec{Durable: true, Args: amqp091.Table{"x-max-length": most, "x-overflow": "reject-publish"}}
}

// wantUntouched checks that the messages of twoBrokers have never been delivered.
func wantUntouched(t *testing.T, old *brokertest.Client) {
	t.Helper()
	for _, d := range old.WantBodies("q", "1", "2", "3") {
		if d.Redelivered || len(d.Headers) > 0 {
			t.Errorf("message %s: redelivered %t, headers %v", d.Body, d.Redelivered, d.Headers)
		}
	}
}

func TestFailedMovesAndRehearsalsCountNoDeliveries(t *testing.T) {
	from, to, old, now := twoBrokers(t)
	now.Declare("q", refusingQueue(0))
	brokertest.Run(t, "move", "q", "--from-url", from.URL, "--to-url", to.URL).WantRefusal(t, 1, "a queue is full")
	brokertest.Run(t, "move", "q", "--from-url", from.URL, "--to-url", from.URL).WantRefusal(t, 1, "the same broker")
	brokertest.Run(t, "move", "q", "--from-url", from.URL, "--to-url", otherAddress(t, from, false)).WantRefusal(t, 1, "the same broker")
	replay := []string{"replay", "--from-url", from.URL, "--from-queue", "q", "--to-url", to.URL, "--no-headers"}
	brokertest.Run(t, append(replay, "--to-queue", "q")...).WantRefusal(t, 1, "a queue is full")
	run(t, append(replay, "--dry-run")...)
	run(t, append(replay, "--to-queue", "copy", "--declare")...)
	for _, d := range now.WantBodies("copy", "1", "2", "3") {
		if d.RoutingKey != "q" || d.Headers != nil {
			t.Errorf("copy %s has key %q and headers %v", d.Body, d.RoutingKey, d.Headers)
		}
	}
	wantUntouched(t, old)
}

func TestAMoveThatFailsAgainSendsNothingTwice(t *testing.T) {
	from, to, old, now := twoBrokers(t)
	now.Declare("q", brokertest.QueueSpec{Durable: true})
	from.Operate(t, "user", "tags", "guest", "administrator", "impersonator")
	old.SendMessage("", "q", amqp091.Publishing{UserId: "ann", Body: []byte("4")})
	old.WantReady("q", 4)
	for range 2 {
		brokertest.Run(t, "move", "q", "--from-url", from.URL, "--to-url", to.URL).WantRefusal(t, 1, "--without-user-id")
		old.WantReady("q", 1)
		now.WantReady("q", 3)
	}
	old.Declare("stream", brokertest.QueueSpec{Durable: true, Args: amqp091.Table{"x-queue-type": "stream"}})
	brokertest.Run(t, "move", "stream", "--from-url", from.URL, "--to-url", to.URL, "--declare").WantRefusal(t, 1, "is a stream")
}

func TestAKilledMoveCountsNoDeliveries(t *testing.T) {
	from, _, old, _ := twoBrokers(t)
	blocked := brokertest.Start(t, t.TempDir(), "--disk-free-limit", "1000TiB")
	blocked.Connect(t).Declare("q", brokertest.QueueSpec{Durable: true})
	old.SendAll("", "q", "4", "5") // a blocked broker takes the first message
	old.WantReady("q", 5)
	moving := startMove(t, "q", "--from-url", from.URL, "--to-url", blocked.URL)
	old.WantReady("q", 0)
	moving.Kill()
	brokertest.Eventually(t, "unacked messages return", func() bool { return old.Ready("q") >= 4 })
	for _, d := range taken(old.Chan, "q") {
		if d.Redelivered || len(d.Headers) > 0 {
			t.Errorf("message %s: redelivered %t, headers %v", d.Body, d.Redelivered, d.Headers)
		}
	}
}

func TestNothingIsTakenFromAnotherBrokerThatMayNotMove(t *testing.T) {
	from, to, old, now := twoBrokers(t)
	rabbit := otherAddress(t, from, true)
	move := func(to string, flags ...string) brokertest.Result {
		return brokertest.Run(t, append([]string{"move", "q", "--from-url", rabbit, "--to-url", to}, flags...)...)
	}
	now.Declare("q", refusingQueue(2))
	move(to.URL).WantRefusal(t, 1, "has room for only 2 of 3 messages", "--force")
	move(otherAddress(t, to, true)).WantRefusal(t, 1, "cannot confirm in advance", "--force")
	replay := []string{"replay", "--from-url", rabbit, "--from-queue", "q", "--to-url", to.URL, "--to-queue", "copy", "--declare"}
	brokertest.Run(t, replay...).WantRefusal(t, 1, "3 messages", "--force")
	brokertest.Run(t, append(replay, "--dry-run")...).WantRefusal(t, 1, "3 messages", "--force")
	now.WantReady("q", 0)

	// Forced, they give messages back with a nack, which this broker does not count.
	run(t, append(replay, "--force")...)
	now.WantBodies("copy", "1", "2", "3")
	move(to.URL, "--force").WantRefusal(t, 1, "a queue is full", "delivery limit")
	old.WantReady("q", 1)
	now.WantBodies("q", "1", "2")
	if got := move(to.URL); got.Code != 0 {
		t.Errorf("with room: code %d, stderr %q", got.Code, got.Stderr)
	}
	now.WantBodies("q", "3")
}

func TestMovedAndReplayedMessagesKeepTheirKeysAndCopies(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	from, to := brokertest.Start(t, t.TempDir()), brokertest.Start(t, t.TempDir())
	old, now := from.Connect(t), to.Connect(t)
	old.Declare("q", brokertest.QueueSpec{Durable: true})
	old.Bind("q", "order", "amq.direct", nil)
	old.ConfirmMode()
	for _, name := range []string{"q", "order", "audit"} {
		now.Declare(name, brokertest.QueueSpec{Durable: true})
	}
	now.Bind("q", "order", "amq.direct", nil)
	now.Bind("audit", "audit", "amq.direct", nil)
	archive := filepath.Join(t.TempDir(), "q.archive")
	wantOne := func(args ...string) {
		t.Helper()
		run(t, args...)
		d := now.WantBodies("q", "m")[0]
		now.Must(d.Ack(false))
		if copies, _ := d.Headers["CC"].([]any); d.RoutingKey != "order" || len(copies) != 1 || now.Ready("order")+now.Ready("audit") > 0 {
			t.Fatalf("%v: key %q, headers %v; %d and %d messages in other queues", args, d.RoutingKey, d.Headers, now.Ready("order"), now.Ready("audit"))
		}
	}
	rabbit := otherAddress(t, to, true)
	for _, url := range []string{to.URL, rabbit} {
		old.SendConfirmed("amq.direct", "order", amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte("m"), Headers: amqp091.Table{"CC": []any{"audit"}}})
		if url == to.URL {
			run(t, "log", "export", "--data", from.Dir, "--held", "--queue", "q", "-o", archive)
			wantOne("log", "import", archive, "--url", url, "--to-exchange", "amq.direct")
		}
		wantOne("log", "import", archive, "--url", url)
		wantOne("replay", "--from-url", from.URL, "--from-queue", "q", "--to-url", url, "--to-queue", "q")
		wantOne("move", "q", "--from-url", from.URL, "--to-url", url)
	}
	brokertest.Run(t, "log", "import", archive, "--url", rabbit, "--to-exchange", "amq.direct").WantRefusal(t, 1, "CC or BCC", "--force")

	// A replay of the new broker's log sends a moved message to its queue, not to the one that its key names.
	wantOne("replay", "--data", to.Dir, "--exchange", "", "--limit", "1", "--to-url", to.URL, "--flat-out")
}

// A message under another key could forge a topic, so it needs the permission that a binding would.
func TestRoutingKeysAreKeptOnlyWithPermissionForTheQueue(t *testing.T) {
	from, to, _, now := twoBrokers(t)
	now.Declare("copy", brokertest.QueueSpec{Durable: true})
	to.Operate(t, "permission", "set", "guest", ".*", `^amq\.default$`, ".*")
	replay := []string{"replay", "--from-url", from.URL, "--from-queue", "q", "--to-url", to.URL, "--to-queue", "copy"}
	brokertest.Run(t, replay...).WantRefusal(t, 1, "cannot keep their routing keys", "--force")
	run(t, append(replay, "--force")...)
	if d := now.WantBodies("copy", "1", "2", "3")[0]; d.RoutingKey != "copy" {
		t.Errorf("the key is %q", d.RoutingKey)
	}
}

func TestAMoveGoesOnPastAMessageThatItCannotSetAside(t *testing.T) {
	from, _, old, _ := twoBrokers(t)
	to, large := brokertest.Start(t, t.TempDir(), "--max-message-size", "4096"), strings.Repeat("x", 5000)
	old.SendAll("", "q", large, "4")
	old.WantReady("q", 5)
	from.Operate(t, "permission", "set", "guest", "^$", "^$", ".*")
	for _, source := range []string{from.URL, otherAddress(t, from, true)} {
		brokertest.Run(t, "move", "q", "--declare", "--from-url", source, "--to-url", to.URL).WantRefusal(t, 1, "5000 bytes", "1 refused message left")
		old.WantReady("q", 1)
	}
	to.Connect(t).WantBodies("q", "1", "2", "3", "4")
}

func TestAMoveStopsAtATargetThatWouldDropMessages(t *testing.T) {
	from, to, _, now := twoBrokers(t)
	now.Declare("q", brokertest.QueueSpec{Durable: true, Args: amqp091.Table{"x-max-length": 2}})
	if out := brokertest.Run(t, "move", "q", "--from-url", from.URL, "--to-url", to.URL); out.Code != 1 || !strings.Contains(out.Stderr, "a queue is full") {
		t.Errorf("want a refusal: %+v", out)
	}
	now.WantReady("q", 2)
}

func TestAMessageThatAMoveSetsAsideIsRetriedOnTheTarget(t *testing.T) {
	from, _, old, _ := twoBrokers(t)
	to, large := brokertest.Start(t, t.TempDir(), "--max-message-size", "4096"), strings.Repeat("x", 5000)
	old.SendAll("", "q", large, "4")
	old.WantReady("q", 5)
	move := func(queue string) brokertest.Result {
		return brokertest.Run(t, "move", queue, "--declare", "--from-url", from.URL, "--to-url", to.URL)
	}
	move("q").WantRefusal(t, 1, "5000 bytes", "set-aside.move.q")
	move("set-aside.move.q").WantRefusal(t, 1, "stays there")
	to.Connect(t).WantBodies("q", "1", "2", "3", "4")
	to = brokertest.Start(t, t.TempDir())
	move("q")
	move("set-aside.move.q")
	to.Operate(t, "queue", "retry", "set-aside.move.q", "--yes")
	if d := to.Connect(t).WantBodies("q", large)[0]; d.RoutingKey != "q" {
		t.Errorf("the routing key is %q", d.RoutingKey)
	}
}
