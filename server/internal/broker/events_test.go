package broker_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

const (
	eventExchange = "amq.rabbitmq.event"
	traceExchange = "amq.rabbitmq.trace"
)

// trace switches the tracing of the default virtual host.
func (f *fixture) trace(on bool) {
	f.Helper()
	if err := f.broker.ChangeAccess(access.PutVHost{VHost: access.VHost{Name: "/", Tracing: on}}); err != nil {
		f.Fatal(err)
	}
}

// keys returns the routing keys of the next messages that the client's consumer gets.
func (c *client) keys(n int) string {
	c.f.Helper()
	c.sink.await(c.f, fmt.Sprintf("%d deliveries", n), func() bool { return len(c.sink.mu.deliveries) >= n })
	var keys []string
	for _, d := range c.sink.take() {
		p := c.stored(d.LSN)
		keys = append(keys, string(amqp.Keys(p.Keys).RoutingKey()))
		c.Outlet.Sent(1, int64(d.Size))
	}
	return strings.Join(keys, " ")
}

func TestTracingAndItsBindingsOutlastACrash(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(string){"with the index": func(string) {}, "without": loseIndex} {
		t.Run(name, func(t *testing.T) {
			f := open(t)
			c := f.client()
			c.durableBound(traceExchange, "traces", "publish.#")
			c.durableBound(eventExchange, "events", "queue.#")
			f.trace(true)
			f.crash(harm)
			c = f.client()
			c.durable("q")
			c.send("q", "one")
			want(t, "traced bodies", c.drain("traces"), "one")
			c.consume("events", queue.Consumer{Tag: "c"})
			want(t, "events", c.keys(1), "queue.created")
			f.trace(false)
			c.send("q", "two")
			want(t, "traces of the second message", c.ready("traces"), 0)
		})
	}
}

// What a transaction publishes is told of at once, also if it is rolled back; that takes an append of its own.
func TestTraceTellsOfWhatATransactionPublishes(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.durable("q")
	c.durableBound(traceExchange, "traces", "#")
	f.trace(true)
	if err := c.ch.SelectTx(); err != nil {
		t.Fatal(err)
	}
	c.send("q", "asked for")
	c.ch.Rollback()
	want(t, "traced bodies", c.drain("traces"), "asked for")
	want(t, "messages", c.ready("q"), 0)
}

// A consumer of traces that stands still must not fill the disk.
func TestQueueThatHoldsVeryMuchGetsNoMoreTraces(t *testing.T) {
	t.Parallel()
	const most = 100_000
	f := openWith(t, broker.Config{SegmentSize: 8 << 20})
	c := f.client()
	c.durable("q")
	c.durableBound(traceExchange, "slow", "#")
	c.durableBound(traceExchange, "read", "#")
	c.queue(topology.QueueDeclaration{Name: "own limit", Durable: true, Arguments: map[string]any{"x-max-length": int32(2 * most)}})
	c.bind(traceExchange, "own limit", "#")
	for _, name := range []string{"slow", "own limit"} {
		for range most / 1000 {
			for range 1000 {
				c.stage(c.ch, "", name, persistent, "")
			}
			c.flush()
		}
	}
	f.trace(true)
	c.send("q", "traced")
	want(t, "traces", []int{c.ready("slow"), c.ready("read"), c.ready("own limit")}, []int{most, 1, most + 1})
	want(t, "messages published", c.ready("q"), 1)
}

func TestAlarmsAreToldOf(t *testing.T) {
	t.Parallel()
	var held atomic.Uint64
	f := openWith(t, broker.Config{Alarms: alarm.Config{
		Memory: alarm.Limit{Bytes: 1}, Every: time.Millisecond, Sources: alarm.Sources{Held: held.Load, Collect: func() {}},
	}})
	c := f.client()
	c.durableBound(eventExchange, "events", "alarm.*")
	c.consume("events", queue.Consumer{Tag: "c"})
	held.Store(2)
	want(t, "event", c.keys(1), "alarm.set")
	held.Store(0)
	want(t, "event", c.keys(1), "alarm.cleared")
}

func TestMessageAsLargeAsAFileOfTheLogIsTraced(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{SegmentSize: 256 << 10})
	c := f.client()
	c.durable("q")
	c.durableBound(traceExchange, "traces", "#")
	f.trace(true)
	body := strings.Repeat("x", 250<<10)
	c.send("q", body)
	if c.drain("q") != body || c.drain("traces") != body {
		t.Error("message or trace is not there as it was published")
	}
}

// A header that is longer than a frame would cost whoever reads events his connection.
func TestEventsFitIntoAFrame(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.durableBound(eventExchange, "events", "parameter.*")
	for _, size := range []int{10, 200 << 10} {
		value := `"` + strings.Repeat("x", size) + `"`
		f.change(access.SetParameter{Parameter: access.Parameter{Name: "p", Value: value}})
		c.consume("events", queue.Consumer{Tag: fmt.Sprint(size)})
		c.sink.await(t, "event", func() bool { return len(c.sink.mu.deliveries) > 0 })
		record := c.record(c.sink.take()[0].LSN)
		m, err := message.Stored(record)
		if err != nil {
			t.Fatal(err)
		}
		p, err := m.Header.Properties()
		if err != nil {
			t.Fatal(err)
		}
		want(t, "key and name", string(m.Keys.RoutingKey())+" "+fmt.Sprint(p.Headers["name"]), "parameter.set p")
		if _, has := p.Headers["value"]; has != (size == 10) || len(m.Header.Raw) > 128<<10 {
			t.Errorf("a value of %d bytes makes a header of %d, and is in it: %t", size, len(m.Header.Raw), has)
		}
	}
}
