package broker_test

import (
	"errors"
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestSettlementsTakeEffectWithTheFlush(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Queue(topology.QueueDeclaration{Name: "q"})
	c.Send(q, "a", "b", "c", "d")
	c.MustConsume(q, queue.Consumer{Tag: "c", Limit: 2})
	coretest.Want(t, "first", c.Received(2), "a b")
	c.Ch.Settle(0, 1, false, queue.Acked)
	if !c.Ch.HasSettles() {
		t.Error("nothing is staged")
	}
	coretest.Want(t, "before the flush", len(c.Sink.Take()), 0)
	c.MustFlush()
	coretest.Want(t, "after it", c.Received(1), "c")
	if c.Ch.HasSettles() {
		t.Error("still staged")
	}
	c.Ch.Settle(0, 2, false, queue.Returned)
	if err := c.FlushSettles(); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "returned", c.Received(1), "b+")
}

func TestUnknownTagFailsItsChannelOnly(t *testing.T) { // ACK-02
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Queue(topology.QueueDeclaration{Name: "q"})
	c.Send(q, "a", "b", "c")
	two, three := c.Channel(2), c.Channel(3)
	for _, s := range []*broker.Session{c.Ch, two, three} {
		if found, err := c.Take(q, s, false); !found || err != nil {
			t.Fatalf("get: %v, %v", found, err)
		}
	}
	c.Ch.Settle(0, 1, false, queue.Acked)      // fine
	two.Settle(70, 7, false, queue.Returned)   // fails
	two.Settle(0, 1, false, queue.Acked)       // dropped
	two.Settle(0, 9, false, queue.Rejected)    // not told: the channel is gone
	three.Settle(20, 2, false, queue.Rejected) // fails too
	c.Stage(c.Ch, "", q, coretest.Persistent, "published beside")
	err := c.Flush()
	var failed broker.SettleErrors
	if !errors.As(err, &failed) || len(failed) != 2 {
		t.Fatalf("flush: %v", err)
	}
	coretest.Want(t, "requests", [2]uint32{failed[0].Request, failed[1].Request}, [2]uint32{70, 20})
	coretest.Want(t, "channels", [2]uint16{failed[0].Channel, failed[1].Channel}, [2]uint16{2, 3})
	coretest.WantError(t, failed[0].Err, refusal.Precondition, "unknown delivery tag 7")
	coretest.WantError(t, failed[1].Err, refusal.Precondition, "unknown delivery tag 2")
	coretest.Want(t, "unsettled", []int{c.Ch.Unsettled(), two.Unsettled(), three.Unsettled()}, []int{0, 1, 1})
	coretest.Want(t, "ready", c.Ready(q), 1)
	c.MustFlush() // the failure has been told
}

func TestClosedChannelReturnsWhatItHolds(t *testing.T) { // ERR-05
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	c.Send(q, "a", "b")
	two := c.Channel(2)
	c.MustConsume(q, queue.Consumer{Tag: "c", Session: two.Session})
	coretest.Want(t, "delivered", c.Received(2), "a b")
	two.Close()
	coretest.Want(t, "again", c.Drain(q), "a+ b+")
}

func TestRecoverAnswersBeforeItDeliversAgain(t *testing.T) { // ACK-06
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Queue(topology.QueueDeclaration{Name: "q"})
	c.Send(q, "a", "b")
	c.MustConsume(q, queue.Consumer{Tag: "c"})
	coretest.Want(t, "first", c.Received(2), "a b")
	delivered := -1
	c.Ch.Recover(func() { delivered = len(c.Sink.Take()) })
	coretest.Want(t, "delivered before the answer", delivered, 0)
	coretest.Want(t, "again", c.Received(2), "a+ b+")
}

func TestConsumeAnswersBeforeItDelivers(t *testing.T) { // CONS-02
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Queue(topology.QueueDeclaration{Name: "q"})
	c.Send(q, "a")
	delivered := -1
	consumer := &queue.Consumer{Tag: "c", Session: c.Ch.Session}
	if err := c.Consume(q, consumer, func() { delivered = len(c.Sink.Take()) }); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "delivered before the answer", delivered, 0)
	coretest.Want(t, "delivered", c.Received(1), "a")
	if c.Ended(consumer) {
		t.Error("the subscription has ended")
	}
	c.CancelConsumer(consumer)
	if !c.Ended(consumer) {
		t.Error("the subscription has not ended")
	}
}

func TestAcksOfADeletedQueueAreHarmless(t *testing.T) { // ACK-09, QUEUE-13
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	c.Send(q, "a", "b")
	c.MustConsume(q, queue.Consumer{Tag: "mine"})
	coretest.Want(t, "delivered", c.Received(2), "a b")
	other := f.Client()
	other.MustConsume(q, queue.Consumer{Tag: "theirs"})
	if n, err := f.Client().DeleteQueue(q, false, false); n != 0 || err != nil {
		t.Fatalf("delete: %d, %v", n, err)
	}
	coretest.Want(t, "told", c.Sink.Cancels()+", "+other.Sink.Cancels(), "1:mine, 1:theirs")
	c.Ack(1, false)
	c.Ack(0, true)
	c.Durable("q") // the same name is another queue
	coretest.Want(t, "ready", c.Ready("q"), 0)
}
