package broker_test

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestReplayAndBrowsingGoByDueTime(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{}, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		c.SendWith("orders", "reminder", coretest.DelayedBy(50*time.Second))
		c.SendWith("orders", "early", coretest.DelayedBy(time.Second))
		c.SendWith("orders", "old", nil)
		coretest.Elapse(time.Minute)
		c.SendWith("orders", "new", nil)
		c.MustConsume("orders", queue.Consumer{Tag: "browser", NoAck: true, Arguments: amqp.Table{"x-browse": true}})
		coretest.Want(t, "browsed", c.Received(4), "old early reminder new")
		c.Drain("orders")
		c.MustConsume("orders", queue.Consumer{Tag: "replay", NoAck: true, Arguments: amqp.Table{"x-replay-from": "30s"}})
		coretest.Want(t, "replayed", c.Received(2), "reminder new")
	})
}
