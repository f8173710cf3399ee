package partstest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/rules/dedup"
)

func withSequence(n int) amqp.Properties {
	return amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-producer": "p", "x-sequence": int64(n)}}
}

// closeGaps sends so many even numbers that the lowest odd ones count as received, and purges them.
func closeGaps(c *coretest.Client, queueName string) {
	var even []int
	for n := range dedup.MaxGaps + 100 {
		even = append(even, 2*n)
	}
	sendSequences(c, queueName, "p", even...)
	c.Empty(queueName)
}

func TestHeldMessageIsNoDuplicateOnceItsGapIsClosed(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
		c.Exchange(topology.ExchangeDeclaration{Name: "later", Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "fanout"}})
		c.Bind("later", "orders", "")
		f.Succeeds(c.StageHeldAs("held", "", "orders", withSequence(1), "held"))
		f.Succeeds(c.StageHeldAs("repeat", "", "orders", withSequence(1), "repeat"))
		p := withSequence(3)
		p.Headers["x-delay"] = int64(5000)
		delayed := coretest.Publication("later", "", p, "delayed")
		delayed.Time = f.Broker.Now()
		_, err := c.Ch.Publish(delayed)
		f.Succeeds(err)
		c.MustFlush()
		work := c.VHost().NewWork()
		_, err = c.Ch.PublishTo(work, coretest.Publication("", "orders", withSequence(5), "xa"))
		f.Succeeds(err)
		tx := c.Channel(2)
		f.Succeeds(tx.SelectTx())
		c.Stage(tx, "", "orders", withSequence(7), "tx")

		closeGaps(c, "orders")
		coretest.Elapse(time.Second)
		c.PrepareAs("xa", work)
		f.Succeeds(tx.Commit())
		c.CommitEach("held")
		f.Restart()
		c = f.Client()
		f.Succeeds(c.StageHeldAs("old", "", "orders", withSequence(2), "old"))
		c.MustFlush()
		c.CommitEach("repeat", "old", "xa")
		coretest.Elapse(5 * time.Second)
		coretest.Want(t, "messages", c.Empty("orders"), "tx held xa delayed")
	})
}

func TestKeyIsFreeOnceItsMessageIsSettled(t *testing.T) {
	inTx := func(o queue.Outcome) func(*coretest.Client) {
		return func(c *coretest.Client) {
			var tx broker.Transaction
			_, err := c.Ch.PublishIn(&tx, coretest.Publication("", "jobs", coretest.Keyed("first"), "next"))
			c.F.Succeeds(err)
			tx.Settle(c.Ch.Last(), o)
			c.F.Succeeds(c.Ch.CommitTransaction(&tx))
		}
	}
	work := func(c *coretest.Client) *broker.Work {
		w := c.VHost().NewWork()
		_, err := c.Ch.PublishTo(w, coretest.Publication("", "jobs", coretest.Keyed("first"), "next"))
		c.F.Succeeds(err)
		c.F.Succeeds(c.Ch.AcceptInto(w, c.Ch.Last()))
		return w
	}
	for name, settleAndPublish := range map[string]func(*coretest.Client){
		"ack in a transaction":     inTx(queue.Acked),
		"reject in a transaction":  inTx(queue.Rejected),
		"requeue in a transaction": inTx(queue.Returned),
		"one phase":                func(c *coretest.Client) { c.F.Succeeds(work(c).Commit()) },
		"two phases":               func(c *coretest.Client) { c.PrepareAs("xa", work(c)); c.CommitEach("xa") },
		"one flush": func(c *coretest.Client) {
			c.Ch.Settle(0, 0, true, queue.Acked)
			c.Stage(c.Channel(2), "", "jobs", coretest.Keyed("first"), "next")
			c.MustFlush()
		},
		"dead letter that nobody takes": func(c *coretest.Client) {
			c.SettleNow(c.Ch, []queue.Tag{c.Ch.Last()}, queue.Rejected)
			c.Post("", "jobs", coretest.Keyed("first"), "next")
		},
	} {
		t.Run(name, func(t *testing.T) {
			coretest.WithCheckBacks(t, broker.Config{}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
				c.Deduplicating("jobs", amqp.Table{
					"x-message-deduplication": true, "x-queue-type": "quorum", "x-overflow": "reject-publish",
					"x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once",
				})
				sendKeys(c, "", "jobs", "first")
				coretest.Elapse(time.Second)
				f.Succeeds(c.Get("jobs"))
				c.Received(1)
				settleAndPublish(c)
				f.Restart()
				c = f.Client()
				c.Post("", "jobs", coretest.Keyed("first"), "duplicate")
				coretest.Elapse(time.Second)
				left := "next"
				if strings.HasPrefix(name, "requeue") {
					left = "first"
				}
				coretest.Want(t, "messages", c.Empty("jobs"), left)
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
			coretest.WithCheckBacks(t, broker.Config{}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
				arguments["x-message-deduplication"], arguments["x-message-ttl"] = true, int32(2000)
				c.Deduplicating("jobs", arguments)
				c.SendNow("", "jobs", coretest.Keyed("key"), "first")
				if name == "retrying" {
					c.GiveBack("jobs", queue.Rejected)
				}
				for _, body := range []string{"duplicate", "next"} {
					coretest.Elapse(1500 * time.Millisecond)
					c.SendNow("", "jobs", coretest.Keyed("key"), body)
				}
				coretest.Want(t, "messages", f.Client().Empty("jobs"), "next")
			})
		})
	}
}
