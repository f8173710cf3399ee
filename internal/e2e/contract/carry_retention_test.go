package contract

import (
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// streamSegment is how many bytes the retention of a source removes at a time.
const streamSegment = 50_000

// streamObstacles are the further columns of a carrier that keeps reading a stream. Its source does not wait for it.
var streamObstacles = []carryObstacle{
	{"down before the first message", func(c *crossing) {
		c.start()
		c.awaitBridge()
		undo := c.disconnect()
		all := c.send(10, parcel{})
		undo()
		c.wantAcross(0, all)
	}},
	{"overtaken while down", func(c *crossing) { c.overtake(c.disconnect) }},
	{"overtaken while stalled", func(c *crossing) { c.overtake(c.fill) }},
}

func (c *crossing) disconnect() (undo func()) {
	c.proxy.Refuse()
	c.await("the loss of the connection", func() bool { return c.trouble() != "" })
	return c.proxy.Resume
}

// overtake lets retention pass a carrier that is held up. An operator must be told, and the remaining messages must arrive.
func (c *crossing) overtake(hold func() (undo func())) {
	c.start()
	c.wantAcross(0, c.send(5, parcel{}))
	undo := hold()
	c.from.Put(c.t, "/api/policies/"+c.vhost+"/short", settings{"pattern": "^from$", "apply-to": "queues", "definition": settings{"max-length-bytes": 4 * streamSegment}})
	source := c.from.Connect(c.t, c.vhost)
	c.await("retention", func() bool {
		c.send(10, parcel{size: streamSegment / 10})
		ch := source.NewChannel()
		defer ch.Close()
		ch.Prefetch(1)
		oldest := ch.NewConsumer("from", brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": "first"}}).Next()
		return oldest.Headers["x-stream-offset"].(int64) > 5*bridgePrefetch
	})
	undo()
	c.await("the last message", func() bool { return slices.Contains(c.arrived(), c.sent[len(c.sent)-1].body()) })
	c.await("a report of the gap", func() bool {
		return c.finding("bridge-gap").Text != "" || c.from.Millrace != nil && c.findingAt(c.from, "consumer-overtaken").Text != ""
	})
}
