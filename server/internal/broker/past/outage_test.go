package past_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestUndoOffersAllThatAQueueHasMissed(t *testing.T) {
	for _, loss := range []string{"binding", "exchange binding", "exchange", "queue"} {
		t.Run(loss, func(t *testing.T) {
			c, exchange := coretest.WithHistory(t), "inner"
			c.DurableExchange("inner", router.Topic)
			c.F.Succeeds(c.BindExchange("amq.topic", "inner", "#", nil))
			c.DurableBound("inner", "billing", "order.*")
			c.DurableBound("amq.topic", "mail", "*.new")
			c.Post("amq.topic", "order.new", coretest.Persistent, "before")
			switch loss {
			case "binding":
				c.F.Succeeds(c.UnbindQueue("inner", "billing", "order.*", nil))
			case "exchange binding":
				exchange = "amq.topic"
				c.F.Succeeds(c.UnbindExchange("amq.topic", "inner", "#", nil))
			case "exchange":
				c.F.Succeeds(c.DeleteExchange("inner", false))
			default:
				c.DiscardQueue("billing")
			}
			for _, key := range []string{"order.new", "user.new", "order.paid"} {
				c.Post("amq.topic", key, coretest.Persistent, key)
			}
			var record segment.LSN
			for _, dryRun := range []bool{true, false} {
				var misses past.Misses
				if loss == "queue" {
					u, err := c.Undo(past.Query{Queue: "billing"}, dryRun)
					c.F.Succeeds(err)
					record, misses = u.Records.From, u.Misses
				} else {
					u, err := c.UndoRoutes(exchange, 0, dryRun, false)
					c.F.Succeeds(err)
					record, misses = u.Record, u.Misses
				}
				coretest.Want(t, "missed", misses.Queues, map[string]int{"billing": 2})
			}
			c.Bind("inner", "billing", "user.*") // a new binding has missed nothing
			c.Post("amq.topic", "order.new", coretest.Persistent, "after")
			for range 2 {
				c.F.Succeeds(coretest.ErrorOf(c.Rescue(topology.RescueRequest{Wanted: coretest.EveryMessage, From: record})))
			}
			c.F.Crash(coretest.LoseIndex)
			c = c.F.Client()
			coretest.Want(t, "billing", c.InOrder("billing"), "before order.new order.paid after")
			coretest.Want(t, "mail", c.InOrder("mail"), "before order.new user.new after")
		})
	}
}

func TestUndoOfAnUnbindNamesDroppedDeadLetters(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DeadLettering("work", "amq.fanout", nil)
	c.DurableBound("amq.fanout", "dead", "")
	c.F.Succeeds(c.UnbindQueue("amq.fanout", "dead", "", nil))
	c.Send("work", "m")
	c.SettleNext("work", queue.Rejected)
	c.F.Eventually("the dry run names the queue", func() bool {
		u, err := c.UndoRoutes("amq.fanout", 0, true, false)
		return err == nil && fmt.Sprint(u.Misses.DroppedBy) == "[work]"
	})
}

func TestDryRunCountsTheQueuedMessagesThatARescueRemoves(t *testing.T) {
	for name, one := range map[string]struct {
		arguments      amqp.Table
		forecast, left string
	}{
		"length limit": {amqp.Table{"x-max-length": int32(2)}, "1 stay, 1 displaced, 0 superseded", "b rescued"},
		"last value":   {amqp.Table{"x-last-value-key": "key"}, "1 stay, 0 displaced, 1 superseded", "a rescued"},
	} {
		t.Run(name, func(t *testing.T) {
			c := coretest.WithHistory(t)
			c.DurableWith("q", one.arguments)
			c.SendWith("q", "a", amqp.Table{"key": "a"})
			c.SendWith("q", "b", amqp.Table{"key": "b"})
			c.Post("amq.fanout", "", amqp.Properties{Headers: amqp.Table{"key": "b"}}, "rescued")
			c.Bind("amq.fanout", "q", "")
			planned, err := c.Rescue(topology.RescueRequest{Wanted: coretest.EveryMessage, DryRun: true})
			c.F.Succeeds(err)
			f := planned.Forecasts[c.VHost().QueueNamed("q")]
			coretest.Want(t, "forecast", fmt.Sprintf("%d stay, %d displaced, %d superseded", f.Staying, f.Displaced, f.Superseded), one.forecast)
			c.RescueAll()
			c.AwaitReady("q", 2)
			coretest.Want(t, "messages", c.InOrder("q"), one.left)
		})
	}
}
