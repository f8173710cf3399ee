package broker_test

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// objectMemory returns the bytes charged for the objects of the virtual host "/".
func (f *fixture) objectMemory() int64 {
	used, _ := f.broker.VHost("/").Memory.Objects.Usage()
	return used
}

func (f *fixture) limitObjectMemory(bytes int64) {
	f.Helper()
	f.succeeds(f.broker.ChangeAccess(access.SetVHostLimits{VHost: "/", Limits: access.Limits{access.MaxObjectMemory: bytes}}))
}

func wantLimit(t testing.TB, what string, err error, text string) {
	t.Helper()
	if refused, ok := errors.AsType[*refusal.Error](err); !ok || !refused.Limit || refused.Cause != refusal.Precondition || !strings.Contains(refused.Text, text) {
		t.Errorf("%s: got %v, want a refusal that names %q", what, err, text)
	}
}

func ttlPolicy(name, pattern string) policy.Policy {
	return policy.Policy{Name: name, Pattern: pattern, Definition: amqp.Table{"message-ttl": int64(1000)}}
}

func TestObjectMemorySurvivesRestartsAndReturnsToZero(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	want(t, "an empty virtual host", f.objectMemory(), 0)
	nested := amqp.Table{"x-match": "any", "n": int8(1), "list": []any{"a", amqp.Table{"b": []byte("c")}}}
	c.durable("q")
	c.stream("stream", nil)
	c.durableExchange("kept", router.RecentHistory)
	previous := ""
	for _, kind := range []string{router.Topic, router.Headers, router.ConsistentHash, router.RecentHistory} { // a chain of auto-delete exchanges
		c.exchange(topology.ExchangeDeclaration{Name: kind, Type: kind, Durable: true, AutoDelete: true, Arguments: nested})
		if previous == "" {
			for i := range 600 { // more than a deletion removes at once
				f.succeeds(c.BindQueue(kind, "q", fmt.Sprintf("a.%d.*.b%d.#", i%7, i), nil))
			}
		} else {
			f.succeeds(c.BindExchange(kind, previous, "1", nested))
		}
		previous = kind
	}
	f.succeeds(
		c.SetPolicy(ttlPolicy("p", "^a")), c.SetPolicy(ttlPolicy("p", "^(a|b){9}")),
		c.SetPolicy(policy.Policy{Name: "delay", Pattern: "^topic$", ApplyTo: policy.ApplyToExchanges, Definition: amqp.Table{"delayed-message": true}}),
	)
	before := f.objectMemory()
	f.readStream("stream", "reader", nil)
	used := f.objectMemory()
	if used <= before {
		t.Error("a stored offset is not charged")
	}
	for _, step := range []struct {
		name string
		do   func()
	}{{"a crash", func() { f.crash() }}, {"a restart", f.restart}, {"the loss of the index", func() { f.crash(loseIndex) }}} {
		step.do()
		want(t, "after "+step.name, f.objectMemory(), used)
	}
	c = f.client()
	_, errQueue := c.DeleteQueue("q", false, false)
	_, errStream := c.DeleteQueue("stream", false, false)
	f.succeeds(errQueue, errStream, c.DeleteExchange("kept", false), c.DeletePolicy("p", false), c.DeletePolicy("delay", false))
	want(t, "after deleting everything", f.objectMemory(), 0)
	f.crash()
	want(t, "after replaying the deletions", f.objectMemory(), 0)
}

func TestFullVirtualHostRefusesOnlyGrowth(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.durableBound("amq.direct", "deleted", "key")
	_, err := c.DeleteQueue("deleted", false, false)
	c.durableBound("amq.direct", "q", "key")
	c.durableExchange("x", router.Fanout)
	c.stream("stream", nil)
	f.readStream("stream", "known", nil)
	f.succeeds(err, c.SetPolicy(ttlPolicy("p", "^long-pattern")))
	f.limitObjectMemory(1)
	f.restart() // stored objects open above the limit
	c, used := f.client(), f.objectMemory()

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
		"stored offset":    c.Consume("stream", &queue.Consumer{Tag: "new", Limit: 1, Session: c.ch.Session}, func() {}),
		"import":           f.broker.ApplyDefinitions(parse(t, file), nil),
	} {
		wantLimit(t, what, err, "max-object-memory of vhost '/' (1 bytes)")
	}
	want(t, "memory after the refusals", f.objectMemory(), used)

	c.durableBound("amq.direct", "q", "key")
	c.durableExchange("x", router.Fanout)
	f.readStream("stream", "known", nil)
	ofOperator := parse(t, file)
	ofOperator.Configured = true
	f.succeeds(c.SetPolicy(ttlPolicy("p", "^short")), c.UnbindQueue("amq.direct", "q", "key", nil), c.DeleteExchange("x", false), f.broker.ApplyDefinitions(ofOperator, nil))
	want(t, "the queue of the definitions file exists", c.exists("defined"), true)
}

func TestOversizedObjectsAreRefused(t *testing.T) {
	t.Parallel()
	c := open(t).client()
	c.durable("q")
	c.f.limitObjectMemory(1 << 30)
	wantLimit(t, "arguments", c.BindQueue("amq.direct", "q", "", amqp.Table{"a": strings.Repeat("x", 200_000)}), "maximum size of an object")
	wantLimit(t, "long pattern", c.SetPolicy(ttlPolicy("p", strings.Repeat("x", 20_000))), "maximum length")
	for _, pattern := range []string{strings.Repeat("x{1000}", 200), strings.Repeat(`\pL`, 2000), "^" + strings.Repeat("(?=x{1000})", 200), `^\pL{900}$`} {
		wantLimit(t, pattern[:10], c.SetPolicy(ttlPolicy("p", pattern)), "maximum compiled size")
	}
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// The test is not parallel, because it measures the heap. The heap includes a topology snapshot.
func TestObjectMemoryMatchesTheHeap(t *testing.T) {
	bind := func(exchange, key string, arguments func(i int) amqp.Table) func(*client, int) error {
		return func(c *client, i int) error {
			return c.BindQueue(exchange, "q", strings.ReplaceAll(key, "N", fmt.Sprint(i)), arguments(i))
		}
	}
	selecting := func(text string) func(*client, int) error {
		return func(c *client, i int) error {
			c.durableExchange("x", router.Selector)
			return c.BindQueue("x", "q", "", selects(strings.ReplaceAll(text, "#", fmt.Sprint(i))))
		}
	}
	declare := func(arguments func(i int) amqp.Table) func(*client, int) error {
		return func(c *client, i int) error {
			_, err := c.DeclareQueue(topology.QueueDeclaration{Name: fmt.Sprint("orders.", i), Arguments: arguments(i)})
			return err
		}
	}
	exchange := func(kind string) func(*client, int) error {
		return func(c *client, i int) error {
			return c.DeclareExchange(topology.ExchangeDeclaration{Name: fmt.Sprint("events.", i), Type: kind})
		}
	}
	policies := func(pattern string) func(*client, int) error {
		return func(c *client, i int) error { return c.SetPolicy(ttlPolicy(fmt.Sprint(i), pattern)) }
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
	for name, add := range map[string]func(c *client, i int) error{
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
			f := openWith(t, broker.Config{SegmentSize: 8 << 20})
			c := f.client()
			c.durable("q")
			before := liveHeap()
			for i := 0; f.objectMemory() < 2<<20; i++ {
				f.succeeds(add(c, i))
			}
			f.broker.Store().TakeView() // drops the changes kept for the next checkpoint, which have a bound of their own
			snapshot := f.broker.Restate(true)
			heap, charged := liveHeap()-before, f.objectMemory()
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
	f := open(t)
	c := f.client()
	c.durableBound("amq.direct", "q", "key")
	needed := f.objectMemory()
	_, err := c.DeleteQueue("q", false, false)
	f.succeeds(err)
	f.limitObjectMemory(needed - 1)
	for _, dryRun := range []bool{true, false} {
		_, err = c.Undo(past.Query{Queue: "q"}, dryRun)
		wantLimit(t, "undo", err, "max-object-memory")
	}
	want(t, "the queue exists", c.exists("q"), false)
	f.limitObjectMemory(needed)
	_, err = c.Undo(past.Query{Queue: "q"}, false)
	f.succeeds(err)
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
	var f *fixture
	couldAppend := false
	f = openWith(t, broker.Config{Logger: slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
		if !strings.Contains(string(line), "takes too long") {
			return
		}
		done := make(chan struct{})
		go func(b *broker.Broker) {
			b.AwaitAppend()
			close(done)
		}(f.broker)
		select {
		case <-done:
			couldAppend = true
		case <-time.After(patience):
		}
	}), nil))})
	c := f.client()
	f.succeeds(c.SetPolicy(ttlPolicy("slow", `^(a+)+\1$`)))
	c.durable(strings.Repeat("a", 60) + "b")
	want(t, "the append lock was free", couldAppend, true)
}
