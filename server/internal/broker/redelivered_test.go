package broker_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// overtaking is a way in which newer messages are delivered before older ones.
type overtaking struct {
	queue, consumer amqp.Table
	slow, fast      amqp.Properties
}

var overtakings = map[string]overtaking{
	"priority": {queue: amqp.Table{"x-max-priority": int32(9)}, fast: amqp.Properties{Priority: 9}},
	"selector": {consumer: coretest.Selects("urgent = true"), fast: amqp.Properties{Headers: amqp.Table{"urgent": true}}},
	"group":    {queue: amqp.Table{"x-message-groups": true}, slow: amqp.Properties{Headers: amqp.Table{"x-group-id": "busy"}}},
}

// run leaves 200 slow messages in q, between which three fast ones were delivered. slow0, fast0 and fast2 are unacked.
func (o overtaking) run(c *coretest.Client) {
	c.DurableWith("q", o.queue)
	o.slow.DeliveryMode, o.fast.DeliveryMode = 2, 2
	for i := range 200 {
		c.Post("", "q", o.slow, fmt.Sprint("slow", i))
		if i == 0 {
			c.TakeOne("q")
		} else if i%66 == 0 {
			c.Post("", "q", o.fast, fmt.Sprint("fast", i/66-1))
		}
	}
	c.F.Succeeds(c.F.Broker.AwaitAllSafe())
	consumer := c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 3, Arguments: o.consumer})
	coretest.Want(c.F, "delivered", c.Received(3), "fast0 fast1 fast2")
	c.CancelConsumer(consumer)
	c.Ack(3, false)
	c.F.FlushJournal()
}

func wantOnlyDeliveredFlagged(f *coretest.Fixture) {
	f.Helper()
	c, flagged := f.Client(), map[string]bool{}
	c.MustConsume("q", queue.Consumer{NoAck: true})
	for word := range strings.FieldsSeq(c.Received(202)) {
		if body, has := strings.CutSuffix(word, "+"); has {
			flagged[body] = true
		}
	}
	coretest.Want(f, "flagged", flagged, map[string]bool{"slow0": true, "fast0": true, "fast2": true})
}

func TestMessagesThatWerePassedOverAreNotFlagged(t *testing.T) {
	for name, o := range overtakings {
		t.Run(name, func(t *testing.T) {
			coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
				f := coretest.Open(t)
				o.run(f.Client())
				end(f)
				wantOnlyDeliveredFlagged(f)
			})
		})
		t.Run(name+" on a follower", func(t *testing.T) {
			f := coretest.Open(t)
			r := follow(f)
			o.run(f.Client())
			f.Seal()
			r.compare()
			wantOnlyDeliveredFlagged(r.promote(f.Config.Clock))
		})
		t.Run(name+" after compaction", func(t *testing.T) {
			coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) { o.run(c); f.Traffic(300); f.Pass() },
				func(f *coretest.Fixture, _ *coretest.Client) { wantOnlyDeliveredFlagged(f) })
		})
	}
}

func TestPassedMessageIsFlaggedOnceItIsDelivered(t *testing.T) {
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		f := coretest.Open(t)
		overtakings["selector"].run(f.Client())
		end(f)
		for _, want := range []string{"slow0+ slow1 slow2", "slow0+ slow1+ slow2+"} {
			c := f.Client()
			c.MustConsume("q", queue.Consumer{Limit: 3})
			coretest.Want(t, "delivered", c.Received(3), want)
			end(f)
		}
	})
}

func TestBacklogBehindAWaitingSelectorIsNotFlagged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := coretest.Open(t)
		c := f.Client()
		c.MustConsume(c.Durable("q"), queue.Consumer{Arguments: coretest.Selects("urgent = true")})
		c.Send("q", "a", "b")
		c.SendWith("q", "urgent", amqp.Table{"urgent": true})
		c.Send("q", "c")
		coretest.Elapse(time.Second)
		f.Crash()
		coretest.Want(t, "messages", f.Client().Drain("q"), "a b urgent+ c")
	})
}
