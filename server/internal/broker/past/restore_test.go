package past_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestUnroutableMessagesKeepToTheirShare(t *testing.T) {
	t.Parallel()
	const history = 1 << 20
	f := coretest.OpenWith(t, broker.Config{RetainBytes: history, KeepUnroutable: true})
	c := f.Client()
	for _, exchange := range []string{"amq.fanout", "amq.direct"} {
		before := f.Broker.HistoryCounts()
		for range 1000 {
			c.Post(exchange, "", coretest.Persistent, strings.Repeat("x", 1000))
		}
		if now := f.Broker.HistoryCounts(); now.Kept == before.Kept || now.Omitted == before.Omitted || f.Broker.Log().Written() > history/4 {
			t.Errorf("%s: %+v after %+v, in a log of %d bytes", exchange, now, before, f.Broker.Log().Written())
		}
	}
}

func TestRestoredMessagesKeepTheirDeadlines(t *testing.T) {
	t.Parallel()
	c := coretest.OpenWith(t, broker.Config{KeepUnroutable: true}).Client()
	for _, ttl := range []string{"60000", "7200000"} {
		m := coretest.Publication("amq.fanout", "", amqp.Properties{Expiration: ttl}, ttl)
		m.Time -= time.Hour.Milliseconds()
		_, err := c.Ch.Publish(m)
		coretest.Want(t, "publish", err, nil)
	}
	c.MustFlush()
	coretest.Want(t, "bind", c.BindQueue("amq.fanout", c.Durable("q"), "", amqp.Table{"x-rescue": true}), nil)
	coretest.Want(t, "messages", c.Drain("q"), "7200000")
}

func TestConfirmWaitsForAQueueThatWasBackfilledAfterRouting(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{KeepUnroutable: true})
	c, publisher := f.Client(), f.Client()
	coretest.SelectConfirms(t, publisher.Ch)
	publisher.Stage(publisher.Ch, "amq.fanout", "", coretest.Persistent, "m")
	coretest.Want(t, "bind", c.BindQueue("amq.fanout", c.Durable("q"), "", amqp.Table{"x-backfill-from": "first"}), nil)
	publisher.MustFlush()
	publisher.Sink.Await(t, "confirm", func() bool { return publisher.Sink.ConfirmedLocked(1) == 1 })
	coretest.Want(t, "synced at the confirm", publisher.Sink.Confirms()[0].Synced, f.Broker.Log().Last())
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "messages", f.Client().Drain("q"), "m")
}

// The first dead letters after a backfill are routed twice, and the second time must cut cycles too (DLX-08).
func TestBackfillLetsNoDeadLetterBackIntoItsQueue(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-max-length": int32(1), "x-dead-letter-exchange": "amq.fanout"}})
	c.Bind("amq.fanout", c.Durable("dead"), "")
	coretest.Want(t, "bind", c.BindQueue("amq.fanout", "q", "", amqp.Table{"x-backfill-from": "first"}), nil)
	c.MustConsume("dead", queue.Consumer{NoAck: true})
	c.Send("q", "old", "new")
	coretest.Want(t, "dead letter", c.Received(1), "old")
	coretest.Want(t, "messages", c.Drain("q"), "new")
}

// This broker writes no checkpoint, whose sync would bring them too.
func TestReplayGoesOnWithMessagesThatNobodySyncs(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	c.SendTransient(c.Durable("q"), "before")
	c.MustConsume("q", queue.Consumer{NoAck: true, Arguments: amqp.Table{"x-replay-from": "first"}})
	coretest.Want(t, "replayed", c.Received(1), "before")
	c.SendTransient("q", "later")
	coretest.Want(t, "live", c.Received(1), "later")
}

// BenchmarkRestore brings 150,000 messages of 256 bytes to a queue, from the search in the log to the sync.
func BenchmarkRestore(b *testing.B) {
	messages := 150_000
	if testing.Short() {
		messages = 1000
	}
	for _, cause := range []string{"undo", "backfill", "rescue"} {
		b.Run(cause, func(b *testing.B) {
			for range b.N {
				b.StopTimer()
				c := coretest.OpenWith(b, broker.Config{SegmentSize: 8 << 20, RetainBytes: 1 << 30, KeepUnroutable: true}).Client()
				c.Durable("q")
				if cause == "undo" {
					c.Bind("amq.topic", "q", "order.*")
				}
				for range messages {
					c.Stage(c.Ch, "amq.topic", "order.new", coretest.Persistent, strings.Repeat("x", 256))
					if c.Full() {
						c.MustFlush()
					}
				}
				c.MustFlush()
				_, err := c.Purge("q")
				coretest.Want(b, "purge", errors.Join(err, c.F.Broker.Internals().Store.Checkpoints.Write()), nil)
				b.StartTimer()
				switch cause {
				case "undo":
					_, err = c.Undo(past.Query{Queue: "q"}, false)
				case "backfill":
					err = c.BindQueue("amq.topic", "q", "order.*", amqp.Table{"x-backfill-from": "first"})
				case "rescue":
					err = c.BindQueue("amq.topic", "q", "order.*", amqp.Table{"x-rescue": true})
				}
				b.StopTimer()
				coretest.Want(b, "restored", fmt.Sprint(c.Ready("q"), err), fmt.Sprint(messages, nil))
				c.F.Stop()
			}
		})
	}
}
