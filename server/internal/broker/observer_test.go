package broker_test

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func TestReplayAndBrowsingGoByDueTime(t *testing.T) {
	withCheckBacks(t, broker.Config{}, func(t *testing.T, _ *fixture, c *client) {
		c.sendWith("orders", "reminder", delayedBy(50*time.Second))
		c.sendWith("orders", "early", delayedBy(time.Second))
		c.sendWith("orders", "old", nil)
		elapse(time.Minute)
		c.sendWith("orders", "new", nil)
		c.consume("orders", queue.Consumer{Tag: "browser", NoAck: true, Arguments: amqp.Table{"x-browse": true}})
		want(t, "browsed", c.received(4), "old early reminder new")
		c.drain("orders")
		c.consume("orders", queue.Consumer{Tag: "replay", NoAck: true, Arguments: amqp.Table{"x-replay-from": "30s"}})
		want(t, "replayed", c.received(2), "reminder new")
	})
}
