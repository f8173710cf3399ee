package broker_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// acquirer starts a browser that may acquire, and returns it with the records of the queue's n messages.
func (c *client) acquirer(name string, n int) (*queue.Consumer, []segment.LSN) {
	b := c.consume(name, queue.Consumer{Tag: "b", NoAck: true, Browses: true, Acquires: true})
	c.sink.await(c.f, "the browsed messages", func() bool { return len(c.sink.mu.deliveries) >= n })
	var lsns []segment.LSN
	for _, d := range c.sink.take() {
		lsns = append(lsns, d.LSN)
	}
	return b, lsns
}

func TestAcquiredMessageIsRedeliveredAfterACrashAndAnAcceptedOneIsGone(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.sendConfirmed(c.durable("q"), "a", "b", "c")
	b, lsns := c.acquirer("q", 3)
	tags, err := c.ch.Acquire(b, lsns[1:], false)
	want(t, "tags", []any{tags, err}, []any{[]queue.Tag{4, 5}, nil})
	want(t, "ready", c.ready("q"), 1)
	c.ack(tags[1], false)
	f.crash(loseIndex)
	want(t, "after the crash", f.client().drain("q"), "a+ b+")
}

func TestAcquireNeedsThePermissionAndTheSameQueue(t *testing.T) {
	t.Parallel()
	f := open(t)
	owner, ann := f.client(), f.as("ann", "", "", ".*")
	owner.sendConfirmed(owner.durable("q"), "a")
	b, lsns := ann.acquirer("q", 1)
	f.change(permitAnn("", "^other"))
	_, err := ann.ch.Acquire(b, lsns, false)
	wantError(t, err, refusal.Forbidden, "read access to queue 'q' in vhost '/' refused for user 'ann'")
	want(t, "ready", owner.ready("q"), 1)

	b, lsns = owner.acquirer("q", 1)
	if _, err := owner.DeleteQueue("q", false, false); err != nil {
		t.Fatal(err)
	}
	for _, state := range []string{"deleted", "declared again"} {
		tags, err := owner.ch.Acquire(b, lsns, false)
		want(t, state, []any{tags, err}, []any{[]queue.Tag{0}, nil})
		owner.queue(topology.QueueDeclaration{Name: "q"})
	}
}

func TestByteCreditIsChargedWithTheMeasuredSize(t *testing.T) {
	t.Parallel()
	c := open(t).client()
	c.sendConfirmed(c.durable("q"), "a", "b", "c")
	consumer := queue.Consumer{Tag: "c"}
	consumer.UseSentCredit(func(segment.Record) uint32 { return 100 })
	c.ChangeCredit(c.consume("q", consumer), false, func(credit *queue.Credit) { credit.Messages, credit.Bytes = 10, 299 })
	want(t, "deliveries", c.received(2), "a b")
	want(t, "ready", c.ready("q"), 1)
}
