package broker_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/dedup"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

func withSequence(n int) amqp.Properties {
	return amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-producer": "p", "x-sequence": int64(n)}}
}

// closeGaps sends so many even numbers that the lowest odd ones count as received, and purges them.
func (c *client) closeGaps(queueName string) {
	var even []int
	for n := range dedup.MaxGaps + 100 {
		even = append(even, 2*n)
	}
	c.sendSequences(queueName, "p", even...)
	c.empty(queueName)
}

func TestHeldMessageIsNoDuplicateOnceItsGapIsClosed(t *testing.T) {
	withCheckBacks(t, broker.Config{}, func(t *testing.T, f *fixture, c *client) {
		c.exchange(topology.ExchangeDeclaration{Name: "later", Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "fanout"}})
		c.bind("later", "orders", "")
		f.succeeds(c.stageHeldAs("held", "", "orders", withSequence(1), "held"))
		f.succeeds(c.stageHeldAs("repeat", "", "orders", withSequence(1), "repeat"))
		p := withSequence(3)
		p.Headers["x-delay"] = int64(5000)
		delayed := publication("later", "", p, "delayed")
		delayed.Time = f.broker.Now()
		_, err := c.ch.Publish(delayed)
		f.succeeds(err)
		c.flush()
		work := c.VHost().NewWork()
		_, err = c.ch.PublishTo(work, publication("", "orders", withSequence(5), "xa"))
		f.succeeds(err)
		tx := c.channel(2)
		f.succeeds(tx.SelectTx())
		c.stage(tx, "", "orders", withSequence(7), "tx")

		c.closeGaps("orders")
		elapse(time.Second)
		c.prepareAs("xa", work)
		f.succeeds(tx.Commit())
		c.commitEach("held")
		f.restart()
		c = f.client()
		f.succeeds(c.stageHeldAs("old", "", "orders", withSequence(2), "old"))
		c.flush()
		c.commitEach("repeat", "old", "xa")
		elapse(5 * time.Second)
		want(t, "messages", c.empty("orders"), "tx held xa delayed")
	})
}

func TestKeyIsFreeOnceItsMessageIsSettled(t *testing.T) {
	inTx := func(o queue.Outcome) func(*client) {
		return func(c *client) {
			var tx broker.Transaction
			_, err := c.ch.PublishIn(&tx, publication("", "jobs", keyed("first"), "next"))
			c.f.succeeds(err)
			tx.Settle(c.ch.Last(), o)
			c.f.succeeds(c.ch.CommitTransaction(&tx))
		}
	}
	work := func(c *client) *broker.Work {
		w := c.VHost().NewWork()
		_, err := c.ch.PublishTo(w, publication("", "jobs", keyed("first"), "next"))
		c.f.succeeds(err)
		c.f.succeeds(c.ch.AcceptInto(w, c.ch.Last()))
		return w
	}
	for name, settleAndPublish := range map[string]func(*client){
		"ack in a transaction":     inTx(queue.Acked),
		"reject in a transaction":  inTx(queue.Rejected),
		"requeue in a transaction": inTx(queue.Returned),
		"one phase":                func(c *client) { c.f.succeeds(work(c).Commit()) },
		"two phases":               func(c *client) { c.prepareAs("xa", work(c)); c.commitEach("xa") },
		"one flush": func(c *client) {
			c.ch.Settle(0, 0, true, queue.Acked)
			c.stage(c.channel(2), "", "jobs", keyed("first"), "next")
			c.flush()
		},
		"dead letter that nobody takes": func(c *client) {
			c.SettleNow(c.ch, []queue.Tag{c.ch.Last()}, queue.Rejected)
			c.post("", "jobs", keyed("first"), "next")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCheckBacks(t, broker.Config{}, func(t *testing.T, f *fixture, c *client) {
				c.deduplicating("jobs", amqp.Table{
					"x-message-deduplication": true, "x-queue-type": "quorum", "x-overflow": "reject-publish",
					"x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once",
				})
				c.sendKeys("", "jobs", "first")
				elapse(time.Second)
				f.succeeds(c.get("jobs"))
				c.received(1)
				settleAndPublish(c)
				f.restart()
				c = f.client()
				c.post("", "jobs", keyed("first"), "duplicate")
				elapse(time.Second)
				left := "next"
				if strings.HasPrefix(name, "requeue") {
					left = "first"
				}
				want(t, "messages", c.empty("jobs"), left)
			})
		})
	}
}

func TestKeyIsFreeOnceItsMessageHasExpired(t *testing.T) {
	for name, arguments := range map[string]amqp.Table{
		"dropped":  {},
		"retrying": {"x-retry-delays": "1h", "x-dead-letter-exchange": "amq.fanout"},
		"dead letter without a destination": {
			"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCheckBacks(t, broker.Config{}, func(t *testing.T, f *fixture, c *client) {
				arguments["x-message-deduplication"], arguments["x-message-ttl"] = true, int32(2000)
				c.deduplicating("jobs", arguments)
				c.sendNow("", "jobs", keyed("key"), "first")
				if name == "retrying" {
					c.giveBack("jobs", queue.Rejected)
				}
				for _, body := range []string{"duplicate", "next"} {
					elapse(1500 * time.Millisecond)
					c.sendNow("", "jobs", keyed("key"), body)
				}
				want(t, "messages", f.client().empty("jobs"), "next")
			})
		})
	}
}
