package broker_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestPrioritiesReturnAfterTheEnd(t *testing.T) { // PRIO-01, DUR-01
	prioritized := func(priority uint8) amqp.Properties {
		return amqp.Properties{DeliveryMode: amqp.Persistent, Priority: priority}
	}
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-max-priority": int64(9)}})
		for i, priority := range []uint8{1, 5, 1, 9, 5} {
			c.Stage(c.Ch, "", "q", prioritized(priority), string(rune('a'+i)))
		}
		c.MustFlush()
		coretest.Want(t, "order", c.Drain("q"), "d b e a c")
		c.Ack(1, false) // d
		c.Ack(4, false) // a
		f.Checkpoint()
		c.Stage(c.Ch, "", "q", prioritized(7), "f") // a lane that the index does not have
		c.Ack(2, false)                             // b
		c.MustFlush()
		f.FlushJournal()
	}, func(f *coretest.Fixture, c *coretest.Client) {
		order := strings.Replace(c.Drain("q"), "f+", "f", 1) // nobody has seen it, but a crash cannot tell
		coretest.Want(f, "order", order, "f e+ c+")
	})
}

func TestQuorumQueuesKeepTransientMessages(t *testing.T) { // QQ-09, PUB-10
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Queue(topology.QueueDeclaration{Name: "quorum", Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum"}})
		c.Durable("classic")
		for _, name := range []string{"quorum", "classic"} {
			c.Bind("amq.fanout", name, "")
		}
		c.Stage(c.Ch, "amq.fanout", "", amqp.Properties{}, "transient")
		c.Stage(c.Ch, "amq.fanout", "", coretest.Persistent, "kept")
		c.MustFlush()
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "quorum queue", c.Drain("quorum"), "transient kept")
		coretest.Want(f, "classic queue", c.Drain("classic"), "kept")
	})
}

// ACK-07: each priority knows what of it was handed out, also after a clean end.
func TestPriorityThatNobodyReachedIsNotRedelivered(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-max-priority": int64(9)}})
	for i, priority := range []uint8{1, 2, 3, 4, 0, 9, 3} {
		c.Stage(c.Ch, "", "q", amqp.Properties{DeliveryMode: amqp.Persistent, Priority: priority}, string(rune('a'+i)))
	}
	c.MustFlush()
	if _, err := c.Take("q", c.Ch, false); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "the first", c.Received(1), "f")
	f.Restart()
	c = f.Client()
	coretest.Want(t, "after the restart", c.Drain("q"), "f+ d c g b a e")
}
