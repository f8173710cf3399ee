package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

const (
	eventExchange = "amq.rabbitmq.event"
	traceExchange = "amq.rabbitmq.trace"
)

// trace switches the tracing of the default virtual host.
func trace(f *coretest.Fixture, on bool) {
	f.Helper()
	if err := f.Broker.ChangeAccess(access.PutVHost{VHost: access.VHost{Name: "/", Tracing: on}}); err != nil {
		f.Fatal(err)
	}
}

// keys returns the routing keys of the next messages that the client's consumer gets.
func keys(c *coretest.Client, n int) string {
	c.F.Helper()
	c.Sink.Await(c.F, fmt.Sprintf("%d deliveries", n), func() bool { return len(c.Sink.Mu.Deliveries) >= n })
	var keys []string
	for _, d := range c.Sink.Take() {
		p := c.Stored(d.LSN)
		keys = append(keys, string(amqp.Keys(p.Keys).RoutingKey()))
		c.Outlet.Sent(1, int64(d.Size))
	}
	return strings.Join(keys, " ")
}

func TestTracingAndItsBindingsOutlastACrash(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(string){"with the index": func(string) {}, "without": coretest.LoseIndex} {
		t.Run(name, func(t *testing.T) {
			f := coretest.Open(t)
			c := f.Client()
			c.DurableBound(traceExchange, "traces", "publish.#")
			c.DurableBound(eventExchange, "events", "queue.#")
			trace(f, true)
			f.Crash(harm)
			c = f.Client()
			c.Durable("q")
			c.Send("q", "one")
			coretest.Want(t, "traced bodies", c.Drain("traces"), "one")
			c.MustConsume("events", queue.Consumer{Tag: "c"})
			coretest.Want(t, "events", keys(c, 1), "queue.created")
			trace(f, false)
			c.Send("q", "two")
			coretest.Want(t, "traces of the second message", c.Ready("traces"), 0)
		})
	}
}

func TestATraceNamesItsMessage(t *testing.T) {
	t.Parallel()
	leader, _ := coretest.Lead(t, broker.Config{})
	for _, f := range []*coretest.Fixture{coretest.Open(t), leader} {
		c := f.Client()
		c.Durable("q")
		c.DurableBound(traceExchange, "traces", "#")
		trace(f, true)
		c.SendConfirmed("q", "traced")
		var original segment.LSN
		var got segment.Link
		if err := f.EachRecord(func(r segment.Record, _ []segment.QueueID) {
			if p, err := r.Publish(); err == nil && string(p.Body) == "traced" && original == 0 {
				original = r.LSN()
			} else if err == nil && string(p.Body) == "traced" {
				got, _ = p.Link()
			}
		}); err != nil {
			t.Fatal(err)
		}
		coretest.Want(t, "the trace's link", got, segment.Link{Kind: segment.LinkTrace, Original: original, Distance: 1})
		coretest.Want(t, "traces", c.Ready("traces"), 1)

		page, _ := os.ReadFile(wal.FileOf(filepath.Join(f.Config.Data, "log"), original))
		header, err := segment.ParseHeader(page)
		coretest.Want(t, "the feature bit", err == nil && header.Required&segment.FeatureLinkKinds != 0, true)
	}
}

// A transaction's publishes are traced at once, even if it is rolled back. That needs a separate append.
func TestTraceTellsOfWhatATransactionPublishes(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	c.DurableBound(traceExchange, "traces", "#")
	trace(f, true)
	if err := c.Ch.SelectTx(); err != nil {
		t.Fatal(err)
	}
	c.Send("q", "asked for")
	c.Ch.Rollback()
	coretest.Want(t, "traced bodies", c.Drain("traces"), "asked for")
	coretest.Want(t, "messages", c.Ready("q"), 0)
}

// A consumer of traces that stands still must not fill the disk.
func TestQueueThatHoldsVeryMuchGetsNoMoreTraces(t *testing.T) {
	t.Parallel()
	const most = 100_000
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 8 << 20})
	c := f.Client()
	c.Durable("q")
	c.DurableBound(traceExchange, "slow", "#")
	c.DurableBound(traceExchange, "read", "#")
	c.Queue(topology.QueueDeclaration{Name: "own limit", Durable: true, Arguments: map[string]any{"x-max-length": int32(2 * most)}})
	c.Bind(traceExchange, "own limit", "#")
	for _, name := range []string{"slow", "own limit"} {
		for range most / 1000 {
			for range 1000 {
				c.Stage(c.Ch, "", name, coretest.Persistent, "")
			}
			c.MustFlush()
		}
	}
	trace(f, true)
	c.Send("q", "traced")
	coretest.Want(t, "traces", []int{c.Ready("slow"), c.Ready("read"), c.Ready("own limit")}, []int{most, 1, most + 1})
	coretest.Want(t, "messages published", c.Ready("q"), 1)
}

func TestAlarmsAreToldOf(t *testing.T) {
	t.Parallel()
	var held atomic.Uint64
	f := coretest.OpenWith(t, broker.Config{Alarms: alarm.Config{
		Memory: alarm.Limit{Bytes: 1}, Every: time.Millisecond, Sources: alarm.Sources{Held: held.Load, Collect: func() {}},
	}})
	c := f.Client()
	c.DurableBound(eventExchange, "events", "alarm.*")
	c.MustConsume("events", queue.Consumer{Tag: "c"})
	held.Store(2)
	coretest.Want(t, "event", keys(c, 1), "alarm.set")
	held.Store(0)
	coretest.Want(t, "event", keys(c, 1), "alarm.cleared")
}

func TestMessageAsLargeAsAFileOfTheLogIsTraced(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 256 << 10})
	c := f.Client()
	c.Durable("q")
	c.DurableBound(traceExchange, "traces", "#")
	trace(f, true)
	body := strings.Repeat("x", 250<<10)
	c.Send("q", body)
	if c.Drain("q") != body || c.Drain("traces") != body {
		t.Error("message or trace is not there as it was published")
	}
}

// A header that is longer than a frame would close the connection of the events' consumer.
func TestEventsFitIntoAFrame(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableBound(eventExchange, "events", "parameter.*")
	for _, size := range []int{10, 200 << 10} {
		value := `"` + strings.Repeat("x", size) + `"`
		changeAccess(f, access.SetParameter{Parameter: access.Parameter{Name: "p", Value: value}})
		c.MustConsume("events", queue.Consumer{Tag: fmt.Sprint(size)})
		c.Sink.Await(t, "event", func() bool { return len(c.Sink.Mu.Deliveries) > 0 })
		record := c.Record(c.Sink.Take()[0].LSN)
		m, err := message.Stored(record)
		if err != nil {
			t.Fatal(err)
		}
		p, err := m.Header.Properties()
		if err != nil {
			t.Fatal(err)
		}
		coretest.Want(t, "key and name", string(m.Keys.RoutingKey())+" "+fmt.Sprint(p.Headers["name"]), "parameter.set p")
		if _, has := p.Headers["value"]; has != (size == 10) || len(m.Header.Raw) > 128<<10 {
			t.Errorf("a value of %d bytes makes a header of %d, and is in it: %t", size, len(m.Header.Raw), has)
		}
	}
}
