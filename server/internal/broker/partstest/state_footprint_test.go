package partstest_test

import (
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func ttlPolicy(name, pattern string) policy.Policy {
	return policy.Policy{Name: name, Pattern: pattern, Definition: amqp.Table{"message-ttl": int64(1000)}}
}

func TestObjectMemorySurvivesRestartsAndReturnsToZero(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	coretest.Want(t, "an empty virtual host", f.ObjectMemory(), 0)
	nested := amqp.Table{"x-match": "any", "n": int8(1), "list": []any{"a", amqp.Table{"b": []byte("c")}}}
	c.Durable("q")
	c.Stream("stream", nil)
	c.DurableExchange("kept", router.RecentHistory)
	previous := ""
	for _, kind := range []string{router.Topic, router.Headers, router.ConsistentHash, router.RecentHistory} { // a chain of auto-delete exchanges
		c.Exchange(topology.ExchangeDeclaration{Name: kind, Type: kind, Durable: true, AutoDelete: true, Arguments: nested})
		if previous == "" {
			for i := range 600 { // more than a deletion removes at once
				f.Succeeds(c.BindQueue(kind, "q", fmt.Sprintf("a.%d.*.b%d.#", i%7, i), nil))
			}
		} else {
			f.Succeeds(c.BindExchange(kind, previous, "1", nested))
		}
		previous = kind
	}
	f.Succeeds(
		c.SetPolicy(ttlPolicy("p", "^a")), c.SetPolicy(ttlPolicy("p", "^(a|b){9}")),
		c.SetPolicy(policy.Policy{Name: "delay", Pattern: "^topic$", ApplyTo: policy.ApplyToExchanges, Definition: amqp.Table{"delayed-message": true}}),
	)
	before := f.ObjectMemory()
	f.ReadStream("stream", "reader", nil)
	used := f.ObjectMemory()
	if used <= before {
		t.Error("a stored offset is not charged")
	}
	for _, step := range []struct {
		name string
		do   func()
	}{{"a crash", func() { f.Crash() }}, {"a restart", f.Restart}, {"the loss of the index", func() { f.Crash(coretest.LoseIndex) }}} {
		step.do()
		coretest.Want(t, "after "+step.name, f.ObjectMemory(), used)
	}
	c = f.Client()
	_, errQueue := c.DeleteQueue("q", false, false)
	_, errStream := c.DeleteQueue("stream", false, false)
	f.Succeeds(errQueue, errStream, c.DeleteExchange("kept", false), c.DeletePolicy("p", false), c.DeletePolicy("delay", false))
	coretest.Want(t, "after deleting everything", f.ObjectMemory(), 0)
	f.Crash()
	coretest.Want(t, "after replaying the deletions", f.ObjectMemory(), 0)
}

func TestFullVirtualHostRefusesOnlyGrowth(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableBound("amq.direct", "deleted", "key")
	_, err := c.DeleteQueue("deleted", false, false)
	c.DurableBound("amq.direct", "q", "key")
	c.DurableExchange("x", router.Fanout)
	c.Stream("stream", nil)
	f.ReadStream("stream", "known", nil)
	f.Succeeds(err, c.SetPolicy(ttlPolicy("p", "^long-pattern")))
	f.LimitObjectMemory(1)
	f.Restart() // stored objects open above the limit
	c, used := f.Client(), f.ObjectMemory()

	const file = `{"queues":[{"vhost":"/","name":"defined","durable":true}]}`
	_, errQueue := c.DeclareQueue(topology.QueueDeclaration{Exclusive: true})
	_, errUndo := c.Undo(past.Query{Queue: "deleted"}, false)
	for what, err := range map[string]error{
		"queue":            errQueue,
		"undo":             errUndo,
		"exchange":         c.DeclareExchange(topology.ExchangeDeclaration{Name: "new", Type: router.Fanout}),
		"binding":          c.BindQueue("x", "q", "", nil),
		"backfill":         c.BindQueue("x", "q", "", amqp.Table{"x-backfill-from": "first"}),
		"exchange binding": c.BindExchange("x", "amq.direct", "", nil),
		"policy":           c.SetPolicy(ttlPolicy("new", "a")),
		"stored offset":    c.Consume("stream", &queue.Consumer{Tag: "new", Limit: 1, Session: c.Ch.Session}, func() {}),
		"import":           f.Broker.ApplyDefinitions(coretest.ParseDefinitions(t, file), nil),
	} {
		coretest.WantLimit(t, what, err, "max-object-memory of vhost '/' (1 bytes)")
	}
	coretest.Want(t, "memory after the refusals", f.ObjectMemory(), used)

	c.DurableBound("amq.direct", "q", "key")
	c.DurableExchange("x", router.Fanout)
	f.ReadStream("stream", "known", nil)
	ofOperator := coretest.ParseDefinitions(t, file)
	ofOperator.Configured = true
	f.Succeeds(c.SetPolicy(ttlPolicy("p", "^short")), c.UnbindQueue("amq.direct", "q", "key", nil), c.DeleteExchange("x", false), f.Broker.ApplyDefinitions(ofOperator, nil))
	coretest.Want(t, "the queue of the definitions file exists", c.Exists("defined"), true)
}

func TestOversizedObjectsAreRefused(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	c.Durable("q")
	c.F.LimitObjectMemory(1 << 30)
	coretest.WantLimit(t, "arguments", c.BindQueue("amq.direct", "q", "", amqp.Table{"a": strings.Repeat("x", 200_000)}), "maximum size of an object")
	coretest.WantLimit(t, "long pattern", c.SetPolicy(ttlPolicy("p", strings.Repeat("x", 20_000))), "maximum length")
	for _, pattern := range []string{strings.Repeat("x{1000}", 200), strings.Repeat(`\pL`, 2000), "^" + strings.Repeat("(?=x{1000})", 200), `^\pL{900}$`} {
		coretest.WantLimit(t, pattern[:10], c.SetPolicy(ttlPolicy("p", pattern)), "maximum compiled size")
	}
}

// The test is not parallel, because it measures the heap. The heap includes a topology snapshot.
func TestObjectMemoryMatchesTheHeap(t *testing.T) {
	bind := func(exchange, key string, arguments func(i int) amqp.Table) func(*coretest.Client, int) error {
		return func(c *coretest.Client, i int) error {
			return c.BindQueue(exchange, "q", strings.ReplaceAll(key, "N", fmt.Sprint(i)), arguments(i))
		}
	}
	selecting := func(text string) func(*coretest.Client, int) error {
		return func(c *coretest.Client, i int) error {
			c.DurableExchange("x", router.Selector)
			return c.BindQueue("x", "q", "", coretest.Selects(strings.ReplaceAll(text, "#", fmt.Sprint(i))))
		}
	}
	declare := func(arguments func(i int) amqp.Table) func(*coretest.Client, int) error {
		return func(c *coretest.Client, i int) error {
			_, err := c.DeclareQueue(topology.QueueDeclaration{Name: fmt.Sprint("orders.", i), Arguments: arguments(i)})
			return err
		}
	}
	exchange := func(kind string) func(*coretest.Client, int) error {
		return func(c *coretest.Client, i int) error {
			return c.DeclareExchange(topology.ExchangeDeclaration{Name: fmt.Sprint("events.", i), Type: kind})
		}
	}
	policies := func(pattern string) func(*coretest.Client, int) error {
		return func(c *coretest.Client, i int) error { return c.SetPolicy(ttlPolicy(fmt.Sprint(i), pattern)) }
	}
	none := func(int) amqp.Table { return nil }
	long := func(i int) amqp.Table { return amqp.Table{"padding": fmt.Sprint(i, strings.Repeat("x", 8000))} }
	fields := func(value func() any) func(int) amqp.Table {
		return func(i int) amqp.Table {
			table := amqp.Table{"x-match": "any"}
			for field := range 100 {
				table[fmt.Sprint(i, "-", field)] = value()
			}
			return table
		}
	}
	for name, add := range map[string]func(c *coretest.Client, i int) error{
		"queues":             declare(none),
		"queues, long value": declare(long),
		"fanout exchanges":   exchange(router.Fanout),
		"headers exchanges":  exchange(router.Headers),
		"history exchanges":  exchange(router.RecentHistory),
		"direct bindings":    bind("amq.direct", "key-N", none),
		"fanout bindings":    bind("amq.fanout", "key-N", none),
		"topic bindings":     bind("amq.topic", "site.device.N.*", none),
		"deep topic keys":    bind("amq.topic", "N"+strings.Repeat(".a", 100), none),
		"selectors":          selecting("color = 'red' AND body.customer.id = #"),
		"long selectors":     selecting(strings.Repeat("a+1+", 200) + "1 = #"),
		"long value":         bind("amq.direct", "", long),
		"headers":            bind("amq.headers", "", fields(func() any { return int32(1000) })),
		"nested tables":      bind("amq.direct", "", fields(func() any { return []any{amqp.Table{"": nil}} })),
		"policies":           policies(`^(orders|billing)\.[a-z]+\.(eu|us)$`),
		"repetitions":        policies("a{1000}b{1000}"),
		"Unicode classes":    policies(`^\pL{20}$`),
	} {
		t.Run(name, func(t *testing.T) {
			f := coretest.OpenWith(t, broker.Config{SegmentSize: 8 << 20})
			c := f.Client()
			c.Durable("q")
			before := coretest.LiveHeap()
			for i := 0; f.ObjectMemory() < 2<<20; i++ {
				f.Succeeds(add(c, i))
			}
			f.Broker.Internals().Store.TakeView() // drops the changes kept for the next checkpoint, which have a bound of their own
			snapshot := f.NextSnapshot(true)
			heap, charged := coretest.LiveHeap()-before, f.ObjectMemory()
			runtime.KeepAlive(snapshot)
			t.Logf("charged %.2f times the heap", float64(charged)/float64(heap))
			if charged > 2*heap || heap > 2*charged {
				t.Errorf("charged %d bytes for a heap of %d", charged, heap)
			}
		})
	}
}

func TestUndoThatDoesNotFitChangesNothing(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableBound("amq.direct", "q", "key")
	needed := f.ObjectMemory()
	_, err := c.DeleteQueue("q", false, false)
	f.Succeeds(err)
	f.LimitObjectMemory(needed - 1)
	for _, dryRun := range []bool{true, false} {
		_, err = c.Undo(past.Query{Queue: "q"}, dryRun)
		coretest.WantLimit(t, "undo", err, "max-object-memory")
	}
	coretest.Want(t, "the queue exists", c.Exists("q"), false)
	f.LimitObjectMemory(needed)
	_, err = c.Undo(past.Query{Queue: "q"}, false)
	f.Succeeds(err)
}

// writerFunc is an io.Writer.
type writerFunc func([]byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

// The broker logs a pattern that took too long right after it has matched it. Other virtual hosts must be able to append at that moment.
func TestSlowPatternIsMatchedWithoutTheAppendLock(t *testing.T) {
	t.Parallel()
	var f *coretest.Fixture
	couldAppend := false
	f = coretest.OpenWith(t, broker.Config{Logger: slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
		if !strings.Contains(string(line), "takes too long") {
			return
		}
		done := make(chan struct{})
		go func(b *broker.Broker) {
			b.Log().Barrier()
			close(done)
		}(f.Broker)
		select {
		case <-done:
			couldAppend = true
		case <-time.After(coretest.Patience):
		}
	}), nil))})
	c := f.Client()
	f.Succeeds(c.SetPolicy(ttlPolicy("slow", `^(a+)+\1$`)))
	c.Durable(strings.Repeat("a", 60) + "b")
	coretest.Want(t, "the append lock was free", couldAppend, true)
}
