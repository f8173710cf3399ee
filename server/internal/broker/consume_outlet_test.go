package broker_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestOutletThatDoesNotDrainGetsNoMoreThanItsLimit(t *testing.T) { // FLOW-03
	t.Parallel()
	const more = 1000
	small, large := "", strings.Repeat("x", 512<<10)
	for _, test := range []struct {
		name            string
		body            string
		limit, messages int
	}{
		{"messages", small, broker.MaxOutletMessages, broker.MaxOutletMessages + more},
		{"bytes", large, broker.MaxOutletBytes / len(large), 2 * broker.MaxOutletBytes / len(large)},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := coretest.OpenWith(t, broker.Config{SegmentSize: 4 << 20})
			c := f.Client()
			q := c.Queue(topology.QueueDeclaration{Name: "q"})
			c.MustConsume(q, queue.Consumer{Tag: "c", NoAck: true})
			for range test.messages {
				c.Stage(c.Ch, "", q, coretest.Persistent, test.body)
				if c.Full() {
					c.MustFlush()
				}
			}
			c.MustFlush()
			got := c.Sink.Take()
			coretest.Want(t, "delivered to a sink that does not drain", len(got), test.limit)
			coretest.Want(t, "left in the queue", c.Ready(q), test.messages-test.limit)

			size := int64(len(test.body))
			half := test.limit / 2
			c.Outlet.Sent(half-1, size*int64(half-1))
			coretest.Want(t, "delivered when less than half is free", len(c.Sink.Take()), 0)
			c.Outlet.Sent(1, size)
			coretest.Want(t, "delivered when half is free", len(c.Sink.Take()), min(half, test.messages-test.limit))
			if left := test.messages - test.limit - half; left > 0 {
				coretest.Want(t, "left in the queue", c.Ready(q), left)
				c.Outlet.Sent(half, size*int64(half))
				coretest.Want(t, "the rest", len(c.Sink.Take()), left)
			}
			coretest.Want(t, "left at the end", c.Ready(q), 0)
		})
	}
}

func TestFullOutletLeavesTheMessagesToOthers(t *testing.T) { // FLOW-03
	t.Parallel()
	f := coretest.Open(t)
	stuck, lively := f.Client(), f.Client()
	q := stuck.Queue(topology.QueueDeclaration{Name: "q"})
	stuck.MustConsume(q, queue.Consumer{Tag: "stuck", NoAck: true})
	for range broker.MaxOutletMessages {
		lively.Stage(lively.Ch, "", q, coretest.Persistent, "m")
	}
	lively.MustFlush()
	coretest.Want(t, "stuck has", len(stuck.Sink.Take()), broker.MaxOutletMessages)
	lively.MustConsume(q, queue.Consumer{Tag: "lively", NoAck: true})
	lively.Send(q, "a", "b", "c")
	coretest.Want(t, "lively has", lively.Received(3), "a b c")
	coretest.Want(t, "stuck has more", len(stuck.Sink.Take()), 0)
}

func TestOutletThatDrainsInTimeIsNeverPassedOver(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Queue(topology.QueueDeclaration{Name: "q"})
	c.MustConsume(q, queue.Consumer{Tag: "c", NoAck: true})
	for range 3 * broker.MaxOutletMessages / 1000 {
		for range 1000 {
			c.Stage(c.Ch, "", q, coretest.Persistent, "m")
		}
		c.MustFlush()
		got := c.Sink.Take()
		coretest.Want(t, "delivered", len(got), 1000)
		c.Outlet.Sent(len(got), int64(len(got)))
	}
}
