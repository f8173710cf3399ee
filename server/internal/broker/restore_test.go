package broker_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

func TestUnroutableMessagesKeepToTheirShare(t *testing.T) {
	t.Parallel()
	const history = 1 << 20
	f := openWith(t, broker.Config{RetainBytes: history, KeepUnroutable: true})
	c := f.client()
	for _, exchange := range []string{"amq.fanout", "amq.direct"} {
		before := f.broker.HistoryCounts()
		for range 1000 {
			c.post(exchange, "", persistent, strings.Repeat("x", 1000))
		}
		if now := f.broker.HistoryCounts(); now.Kept == before.Kept || now.Omitted == before.Omitted || f.broker.Log().Written() > history/4 {
			t.Errorf("%s: %+v after %+v, in a log of %d bytes", exchange, now, before, f.broker.Log().Written())
		}
	}
}

func TestRestoredMessagesKeepTheirDeadlines(t *testing.T) {
	t.Parallel()
	c := openWith(t, broker.Config{KeepUnroutable: true}).client()
	for _, ttl := range []string{"60000", "7200000"} {
		m := publication("amq.fanout", "", amqp.Properties{Expiration: ttl}, ttl)
		m.Time -= time.Hour.Milliseconds()
		_, err := c.ch.Publish(m)
		want(t, "publish", err, nil)
	}
	c.flush()
	want(t, "bind", c.BindQueue("amq.fanout", c.durable("q"), "", amqp.Table{"x-rescue": true}), nil)
	want(t, "messages", c.drain("q"), "7200000")
}

func TestConfirmWaitsForAQueueThatWasBackfilledAfterRouting(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{KeepUnroutable: true})
	c, publisher := f.client(), f.client()
	selectConfirms(t, publisher.ch)
	publisher.stage(publisher.ch, "amq.fanout", "", persistent, "m")
	want(t, "bind", c.BindQueue("amq.fanout", c.durable("q"), "", amqp.Table{"x-backfill-from": "first"}), nil)
	publisher.flush()
	publisher.sink.await(t, "confirm", func() bool { return publisher.sink.confirmedLocked(1) == 1 })
	want(t, "synced at the confirm", publisher.sink.confirms()[0].synced, f.broker.LastInLog())
	f.crash(loseIndex)
	want(t, "messages", f.client().drain("q"), "m")
}

// The first dead letters after a backfill are routed twice, and the second time must cut cycles too (DLX-08).
func TestBackfillLetsNoDeadLetterBackIntoItsQueue(t *testing.T) {
	t.Parallel()
	c := open(t).client()
	c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-max-length": int32(1), "x-dead-letter-exchange": "amq.fanout"}})
	c.bind("amq.fanout", c.durable("dead"), "")
	want(t, "bind", c.BindQueue("amq.fanout", "q", "", amqp.Table{"x-backfill-from": "first"}), nil)
	c.consume("dead", queue.Consumer{NoAck: true})
	c.send("q", "old", "new")
	want(t, "dead letter", c.received(1), "old")
	want(t, "messages", c.drain("q"), "new")
}

// This broker writes no checkpoint, whose sync would bring them too.
func TestReplayGoesOnWithMessagesThatNobodySyncs(t *testing.T) {
	t.Parallel()
	c := open(t).client()
	c.sendTransient(c.durable("q"), "before")
	c.consume("q", queue.Consumer{NoAck: true, Arguments: amqp.Table{"x-replay-from": "first"}})
	want(t, "replayed", c.received(1), "before")
	c.sendTransient("q", "later")
	want(t, "live", c.received(1), "later")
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
				c := openWith(b, broker.Config{SegmentSize: 8 << 20, RetainBytes: 1 << 30, KeepUnroutable: true}).client()
				if c.durable("q"); cause == "undo" {
					c.bind("amq.topic", "q", "order.*")
				}
				for range messages {
					if c.stage(c.ch, "amq.topic", "order.new", persistent, strings.Repeat("x", 256)); c.Full() {
						c.flush()
					}
				}
				c.flush()
				_, err := c.Purge("q")
				want(b, "purge", errors.Join(err, c.f.broker.Checkpoint()), nil)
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
				want(b, "restored", fmt.Sprint(c.ready("q"), err), fmt.Sprint(messages, nil))
				c.f.stop()
			}
		})
	}
}
