package broker_test

import (
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A consumer that settles nothing is held back when memory is low, and not before; and goes on after that.
func TestWhoSettlesNothingIsHeldBackWhileMemoryIsLow(t *testing.T) {
	t.Parallel()
	const n, some = 130_000, 100_000
	var held atomic.Uint64
	held.Store(2)
	f := openWith(t, broker.Config{Alarms: alarm.Config{
		Memory: alarm.Limit{Bytes: 1}, Sources: alarm.Sources{Held: held.Load, Collect: func() {}},
	}})
	f.eventually("alarm", func() bool { return f.broker.Alarms().Active() == alarm.Memory })
	c := f.client()
	c.durable("q")
	for range n {
		if c.stage(c.ch, "", "q", persistent, "x"); c.Full() {
			c.flush()
		}
	}
	c.flush()
	c.consume("q", queue.Consumer{Tag: "c"})
	got := 0
	read := func() bool {
		ds := c.sink.take()
		got += len(ds)
		c.Outlet.Sent(len(ds), int64(len(ds)))
		return len(ds) > 0
	}
	f.eventually("as many as anybody may hold", func() bool {
		for read() {
		}
		return got >= some
	})
	want(t, "more while memory is low", read(), false)
	want(t, "delivered while memory is low", got, some)
	held.Store(0)
	f.eventually("the rest", func() bool {
		read()
		return got == n
	})
	c.ack(0, true)
	want(t, "ready", c.ready("q"), 0)
}
