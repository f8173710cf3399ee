package broker_test

import (
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// A consumer that settles nothing is held back when memory is low, and not before; and goes on after that.
func TestWhoSettlesNothingIsHeldBackWhileMemoryIsLow(t *testing.T) {
	t.Parallel()
	const n, some = 130_000, 100_000
	var held atomic.Uint64
	held.Store(2)
	f := coretest.OpenWith(t, broker.Config{Alarms: alarm.Config{
		Memory: alarm.Limit{Bytes: 1}, Sources: alarm.Sources{Held: held.Load, Collect: func() {}},
	}})
	f.Eventually("alarm", func() bool { return f.Broker.Alarms().Active() == alarm.Memory })
	c := f.Client()
	c.Durable("q")
	for range n {
		c.Stage(c.Ch, "", "q", coretest.Persistent, "x")
		if c.Full() {
			c.MustFlush()
		}
	}
	c.MustFlush()
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	got := 0
	read := func() bool {
		ds := c.Sink.Take()
		got += len(ds)
		c.Outlet.Sent(len(ds), int64(len(ds)))
		return len(ds) > 0
	}
	f.Eventually("as many as anybody may hold", func() bool {
		for read() {
		}
		return got >= some
	})
	coretest.Want(t, "more while memory is low", read(), false)
	coretest.Want(t, "delivered while memory is low", got, some)
	held.Store(0)
	f.Eventually("the rest", func() bool {
		read()
		return got == n
	})
	c.Ack(0, true)
	coretest.Want(t, "ready", c.Ready("q"), 0)
}
