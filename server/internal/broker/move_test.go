package broker_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// atCall returns a function that calls do the nth time it is called.
func atCall(n int, do func()) func() {
	return func() {
		if n--; n == 0 {
			do()
		}
	}
}

func withDeliveryLimit(c *coretest.Client, name string) {
	c.Queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(1)}})
}

func TestAFailedMoveLeavesItsSourceAsItWas(t *testing.T) {
	f := coretest.Open(t)
	c, other := f.Client(), f.Client()
	withDeliveryLimit(c, "source")
	c.Refusing("full", 0)
	c.DurableExchange("both", "fanout")
	c.DurableBound("both", "open", "")
	c.Bind("both", "full", "")
	c.Send("source", "a", "b", "c")
	refused := broker.MoveResult{Refused: 3, Full: []string{"full"}}
	for range 3 {
		c.WantMove("source", broker.Address{Queue: "missing"}, nil, broker.MoveResult{Unrouted: 3})
		c.WantMove("source", broker.Address{Queue: "source"}, nil, broker.MoveResult{Unrouted: 3})
		c.WantMove("source", broker.Address{Queue: "full"}, nil, refused)
		c.WantMove("source", broker.Address{Exchange: "both"}, nil, refused)
		_, err := c.MoveAll("source", broker.Address{Exchange: "missing"}, nil)
		coretest.WantError(t, err, refusal.NotFound, "no exchange 'missing' in vhost '/'")

		// Two messages are staged when their destination goes.
		other.Durable("deleted")
		c.WantMove("source", broker.Address{Queue: "deleted"}, atCall(3, func() {
			if _, err := other.DeleteQueue("deleted", false, false); err != nil {
				t.Error(err)
			}
		}), broker.MoveResult{Unrouted: 3})

		stopped := errors.New("stopped")
		if _, err := c.Ch.Move("source", broker.MoveLimits{Most: 3}, nil, func() error { return stopped }); err != stopped {
			t.Errorf("a stopped move returns %v", err)
		}
	}
	coretest.Want(t, "messages in the open queue", c.Ready("open"), 0)
	coretest.Want(t, "source", c.Drain("source"), "a b c")
}

func TestAMoveStopsWhereItsDestinationIsFull(t *testing.T) {
	f := coretest.Open(t)
	c, other := f.Client(), f.Client()
	c.Durable("source")
	c.Refusing("short", 3)
	c.Send("source", "a", "b", "c", "d")
	c.WantMove("source", broker.Address{Queue: "short"}, atCall(3, func() { other.Send("short", "x") }),
		broker.MoveResult{Moved: 2, Refused: 2, Full: []string{"short"}})
	coretest.Want(t, "destination", c.Drain("short"), "x a b")
	coretest.Want(t, "source", c.Drain("source"), "c d")

	// A small message does not overtake a large one.
	c.Queue(topology.QueueDeclaration{Name: "small", Durable: true, Arguments: amqp.Table{"x-max-length-bytes": int32(3), "x-overflow": "reject-publish"}})
	c.Durable("mixed")
	c.Send("mixed", "1", "large", "2")
	c.WantMove("mixed", broker.Address{Queue: "small"}, nil, broker.MoveResult{Moved: 1, Refused: 2, Full: []string{"small"}})
	coretest.Want(t, "source", c.Drain("mixed"), "large 2")
}

func TestMovedMessagesAreInOneQueueAfterACrash(t *testing.T) {
	f := coretest.Open(t)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "source", Durable: true, Arguments: amqp.Table{"x-max-priority": int32(2)}})
	c.Durable("destination")
	var bodies [2][]string // by priority
	for i := range 600 {   // several batches
		p := amqp.Properties{DeliveryMode: amqp.Persistent, Priority: uint8(i % 2), Present: amqp.PropertyPriority}
		c.Stage(c.Ch, "", "source", p, fmt.Sprint(i))
		bodies[i%2] = append(bodies[i%2], fmt.Sprint(i))
	}
	c.MustFlush()
	if _, err := c.Take("source", c.Ch, false); err != nil { // an unacked message stays
		t.Fatal(err)
	}
	c.WantMove("source", broker.Address{Queue: "destination"}, nil, broker.MoveResult{Moved: 599, Gone: 1})
	f.Crash(coretest.LoseIndex)
	c = f.Client()
	coretest.Want(t, "messages in the source", c.Ready("source"), 1)
	coretest.Want(t, "destination", c.Drain("destination"), strings.Join(append(bodies[1][1:], bodies[0]...), " "))
}

func TestADelayedExchangeDoesNotFollowTheCopiesOfAMovedMessage(t *testing.T) {
	f := coretest.Open(t)
	c := f.Client()
	c.Exchange(topology.ExchangeDeclaration{Name: "later", Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "direct"}})
	for _, name := range []string{"destination", "audit"} {
		c.Bind("later", c.Durable(name), name)
	}
	c.Durable("source")
	c.Post("", "source", amqp.Properties{Headers: amqp.Table{"CC": []any{"audit"}, "x-delay": int32(1)}}, "m")
	c.WantMove("source", broker.Address{Exchange: "later", Key: "destination"}, nil, broker.MoveResult{Moved: 1})
	c.MustConsume("destination", queue.Consumer{Tag: "c"})
	coretest.Want(t, "destination", c.Received(1), "m")
	coretest.Want(t, "copies", c.Ready("audit"), 1)
}

func TestATransferringConsumerLeavesNoTrace(t *testing.T) {
	f := coretest.Open(t)
	c := f.Client()
	withDeliveryLimit(c, "limited")
	c.Queue(topology.QueueDeclaration{Name: "auto-delete", Durable: true, AutoDelete: true})
	for _, name := range []string{"limited", "auto-delete"} {
		c.Send(name, "a", "b")
		for range 3 {
			mover := f.Client()
			mover.MustConsume(name, queue.Consumer{Tag: "c", Arguments: amqp.Table{amqp.TransferArgument: true}})
			coretest.Want(t, name, mover.Received(2), "a b")
			mover.Disconnect()
		}
		coretest.Want(t, name, c.Drain(name), "a b")
	}
}

func TestATransactionLogsNoReturnsOfATransferringConsumer(t *testing.T) {
	f := coretest.Open(t)
	c := f.Client()
	withDeliveryLimit(c, "limited")
	c.Send("limited", "a")
	c.MustConsume("limited", queue.Consumer{Tag: "c", Arguments: amqp.Table{amqp.TransferArgument: true}})
	if err := c.Ch.SelectTx(); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		coretest.Want(t, "delivery", c.Received(1), "a")
		c.Ch.Settle(0, 0, true, queue.Failed)
		c.MustFlush()
		if err := c.Ch.Commit(); err != nil {
			t.Fatal(err)
		}
	}
	f.Crash(coretest.LoseIndex)
	c = f.Client()
	if _, err := c.Take("limited", c.Ch, true); err != nil {
		t.Fatal(err)
	}
	if got := c.Sink.Take(); len(got) != 1 || got[0].Returns != 0 {
		t.Errorf("after a crash the queue delivers %+v", got)
	}
}

func TestReturningDeadLettersReplaceNoCurrentValue(t *testing.T) {
	f := coretest.Open(t)
	c, other := f.Client(), f.Client()
	c.DurableWith("prices", amqp.Table{"x-last-value-key": "k"})
	c.Durable("dead")
	other.SendWith("prices", "unacked", amqp.Table{"k": "unacked"})
	other.TakeOne("prices")
	other.SendWith("prices", "ready", amqp.Table{"k": "ready"})
	other.Send("prices", "plain")
	for _, key := range []string{"late", "unacked", "ready"} {
		c.SendWith("dead", "old-"+key, amqp.Table{"k": key})
	}
	c.Send("dead", "old-plain")
	const series = 300 // more than a batch
	for n := range series {
		c.SendWith("dead", fmt.Sprint("free", n), amqp.Table{"k": "free"})
	}
	// The first dead letter is staged when a value arrives for its key.
	publish := atCall(2, func() { other.SendWith("prices", "late", amqp.Table{"k": "late"}) })
	c.WantMove("dead", broker.Address{Queue: "prices", Protects: broker.LastValues{}}, publish, broker.MoveResult{Moved: series + 1, Unrouted: 3, Superseded: 3})
	for name, want := range map[string]string{"prices": "ready plain late old-plain free299", "dead": "old-late old-unacked old-ready"} {
		if got := c.InOrder(name); got != want {
			t.Errorf("queue %s has %q, want %q", name, got, want)
		}
	}
}
