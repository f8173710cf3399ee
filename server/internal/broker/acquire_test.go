package broker_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// acquirer starts a browser that may acquire, and returns it with the records of the queue's n messages.
func acquirer(c *coretest.Client, name string, n int) (*queue.Consumer, []segment.LSN) {
	b := c.MustConsume(name, queue.Consumer{Tag: "b", NoAck: true, Browses: true, Acquires: true})
	c.Sink.Await(c.F, "the browsed messages", func() bool { return len(c.Sink.Mu.Deliveries) >= n })
	var lsns []segment.LSN
	for _, d := range c.Sink.Take() {
		lsns = append(lsns, d.LSN)
	}
	return b, lsns
}

func TestAcquiredMessageIsRedeliveredAfterACrashAndAnAcceptedOneIsGone(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.SendConfirmed(c.Durable("q"), "a", "b", "c")
	b, lsns := acquirer(c, "q", 3)
	tags, err := c.Ch.Acquire(b, lsns[1:], false)
	coretest.Want(t, "tags", []any{tags, err}, []any{[]queue.Tag{4, 5}, nil})
	coretest.Want(t, "ready", c.Ready("q"), 1)
	c.Ack(tags[1], false)
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "after the crash", f.Client().Drain("q"), "a+ b+")
}

func TestAcquireNeedsThePermissionAndTheSameQueue(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	owner, ann := f.Client(), connectAs(f, "ann", "", "", ".*")
	owner.SendConfirmed(owner.Durable("q"), "a")
	b, lsns := acquirer(ann, "q", 1)
	changeAccess(f, permitAnn("", "^other"))
	_, err := ann.Ch.Acquire(b, lsns, false)
	coretest.WantError(t, err, refusal.Forbidden, "read access to queue 'q' in vhost '/' refused for user 'ann'")
	coretest.Want(t, "ready", owner.Ready("q"), 1)

	b, lsns = acquirer(owner, "q", 1)
	if _, err := owner.DeleteQueue("q", false, false); err != nil {
		t.Fatal(err)
	}
	for _, state := range []string{"deleted", "declared again"} {
		tags, err := owner.Ch.Acquire(b, lsns, false)
		coretest.Want(t, state, []any{tags, err}, []any{[]queue.Tag{0}, nil})
		owner.Queue(topology.QueueDeclaration{Name: "q"})
	}
}

func TestByteCreditIsChargedWithTheMeasuredSize(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	c.SendConfirmed(c.Durable("q"), "a", "b", "c")
	consumer := queue.Consumer{Tag: "c"}
	consumer.UseSentCredit(func(segment.Record) uint32 { return 100 })
	c.ChangeCredit(c.MustConsume("q", consumer), false, func(credit *queue.Credit) { credit.Messages, credit.Bytes = 10, 299 })
	coretest.Want(t, "deliveries", c.Received(2), "a b")
	coretest.Want(t, "ready", c.Ready("q"), 1)
}
