package broker_test

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// moveAll moves all messages of a queue. before, if not nil, is called before each message is routed.
func (c *client) moveAll(from string, to broker.Address, before func()) (broker.MoveResult, error) {
	return c.ch.Move(from, math.MaxInt, func(*message.Message) (broker.Address, bool) {
		if before != nil {
			before()
		}
		return to, true
	}, func() error { return nil })
}

func (c *client) wantMove(from string, to broker.Address, before func(), result broker.MoveResult) {
	c.f.Helper()
	got, err := c.moveAll(from, to, before)
	if err != nil || fmt.Sprint(got) != fmt.Sprint(result) {
		c.f.Fatalf("move from %s to %+v: %+v, %v; want %+v", from, to, got, err, result)
	}
}

// atCall returns a function that calls do the nth time it is called.
func atCall(n int, do func()) func() {
	return func() {
		if n--; n == 0 {
			do()
		}
	}
}

func (c *client) withDeliveryLimit(name string) {
	c.queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(1)}})
}

func TestAFailedMoveLeavesItsSourceAsItWas(t *testing.T) {
	f := open(t)
	c, other := f.client(), f.client()
	c.withDeliveryLimit("source")
	c.refusing("full", 0)
	c.durableExchange("both", "fanout")
	c.durableBound("both", "open", "")
	c.bind("both", "full", "")
	c.send("source", "a", "b", "c")
	refused := broker.MoveResult{Refused: 3, Full: []string{"full"}}
	for range 3 {
		c.wantMove("source", broker.Address{Queue: "missing"}, nil, broker.MoveResult{Unrouted: 3})
		c.wantMove("source", broker.Address{Queue: "source"}, nil, broker.MoveResult{Unrouted: 3})
		c.wantMove("source", broker.Address{Queue: "full"}, nil, refused)
		c.wantMove("source", broker.Address{Exchange: "both"}, nil, refused)
		_, err := c.moveAll("source", broker.Address{Exchange: "missing"}, nil)
		wantError(t, err, refusal.NotFound, "no exchange 'missing' in vhost '/'")

		// Two messages are staged when their destination goes.
		other.durable("deleted")
		c.wantMove("source", broker.Address{Queue: "deleted"}, atCall(3, func() {
			if _, err := other.DeleteQueue("deleted", false, false); err != nil {
				t.Error(err)
			}
		}), broker.MoveResult{Unrouted: 3})

		stopped := errors.New("stopped")
		if _, err := c.ch.Move("source", 3, nil, func() error { return stopped }); err != stopped {
			t.Errorf("a stopped move returns %v", err)
		}
	}
	want(t, "messages in the open queue", c.ready("open"), 0)
	want(t, "source", c.drain("source"), "a b c")
}

func TestAMoveStopsWhereItsDestinationIsFull(t *testing.T) {
	f := open(t)
	c, other := f.client(), f.client()
	c.durable("source")
	c.refusing("short", 3)
	c.send("source", "a", "b", "c", "d")
	c.wantMove("source", broker.Address{Queue: "short"}, atCall(3, func() { other.send("short", "x") }),
		broker.MoveResult{Moved: 2, Refused: 2, Full: []string{"short"}})
	want(t, "destination", c.drain("short"), "x a b")
	want(t, "source", c.drain("source"), "c d")

	// A small message does not overtake a large one.
	c.queue(topology.QueueDeclaration{Name: "small", Durable: true, Arguments: amqp.Table{"x-max-length-bytes": int32(3), "x-overflow": "reject-publish"}})
	c.durable("mixed")
	c.send("mixed", "1", "large", "2")
	c.wantMove("mixed", broker.Address{Queue: "small"}, nil, broker.MoveResult{Moved: 1, Refused: 2, Full: []string{"small"}})
	want(t, "source", c.drain("mixed"), "large 2")
}

func TestMovedMessagesAreInOneQueueAfterACrash(t *testing.T) {
	f := open(t)
	c := f.client()
	c.queue(topology.QueueDeclaration{Name: "source", Durable: true, Arguments: amqp.Table{"x-max-priority": int32(2)}})
	c.durable("destination")
	var bodies [2][]string // by priority
	for i := range 600 {   // several batches
		p := amqp.Properties{DeliveryMode: amqp.Persistent, Priority: uint8(i % 2), Present: amqp.PropertyPriority}
		c.stage(c.ch, "", "source", p, fmt.Sprint(i))
		bodies[i%2] = append(bodies[i%2], fmt.Sprint(i))
	}
	c.flush()
	if _, err := c.Take("source", c.ch, false); err != nil { // an unacked message stays
		t.Fatal(err)
	}
	c.wantMove("source", broker.Address{Queue: "destination"}, nil, broker.MoveResult{Moved: 599, Gone: 1})
	f.crash(loseIndex)
	c = f.client()
	want(t, "messages in the source", c.ready("source"), 1)
	want(t, "destination", c.drain("destination"), strings.Join(append(bodies[1][1:], bodies[0]...), " "))
}

func TestADelayedExchangeDoesNotFollowTheCopiesOfAMovedMessage(t *testing.T) {
	f := open(t)
	c := f.client()
	c.exchange(topology.ExchangeDeclaration{Name: "later", Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "direct"}})
	for _, name := range []string{"destination", "audit"} {
		c.bind("later", c.durable(name), name)
	}
	c.durable("source")
	c.post("", "source", amqp.Properties{Headers: amqp.Table{"CC": []any{"audit"}, "x-delay": int32(1)}}, "m")
	c.wantMove("source", broker.Address{Exchange: "later", Key: "destination"}, nil, broker.MoveResult{Moved: 1})
	c.consume("destination", queue.Consumer{Tag: "c"})
	want(t, "destination", c.received(1), "m")
	want(t, "copies", c.ready("audit"), 1)
}

func TestATransferringConsumerLeavesNoTrace(t *testing.T) {
	f := open(t)
	c := f.client()
	c.withDeliveryLimit("limited")
	c.queue(topology.QueueDeclaration{Name: "auto-delete", Durable: true, AutoDelete: true})
	for _, name := range []string{"limited", "auto-delete"} {
		c.send(name, "a", "b")
		for range 3 {
			mover := f.client()
			mover.consume(name, queue.Consumer{Tag: "c", Arguments: amqp.Table{amqp.TransferArgument: true}})
			want(t, name, mover.received(2), "a b")
			mover.close()
		}
		want(t, name, c.drain(name), "a b")
	}
}

func TestATransactionLogsNoReturnsOfATransferringConsumer(t *testing.T) {
	f := open(t)
	c := f.client()
	c.withDeliveryLimit("limited")
	c.send("limited", "a")
	c.consume("limited", queue.Consumer{Tag: "c", Arguments: amqp.Table{amqp.TransferArgument: true}})
	if err := c.ch.SelectTx(); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		want(t, "delivery", c.received(1), "a")
		c.ch.Settle(0, 0, true, queue.Failed)
		c.flush()
		if err := c.ch.Commit(); err != nil {
			t.Fatal(err)
		}
	}
	f.crash(loseIndex)
	c = f.client()
	if _, err := c.Take("limited", c.ch, true); err != nil {
		t.Fatal(err)
	}
	if got := c.sink.take(); len(got) != 1 || got[0].Returns != 0 {
		t.Errorf("after a crash the queue delivers %+v", got)
	}
}
