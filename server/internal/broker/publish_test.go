package broker_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestMessagesArriveWithTheFlushAndInOrder(t *testing.T) { // ORD-01
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	for i := range 5 {
		c.Stage(c.Ch, "", q, coretest.Persistent, fmt.Sprint(i))
	}
	coretest.Want(t, "ready before the flush", c.Ready(q), 0)
	c.MustFlush()
	coretest.Want(t, "ready after it", c.Ready(q), 5)
	coretest.Want(t, "order", c.Drain(q), "0 1 2 3 4")
	c.MustFlush() // nothing staged
	coretest.Want(t, "ready after another", c.Ready(q), 0)
}

func TestMessageIsStoredAsItCame(t *testing.T) { // WIRE-11, PUB-11
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout"})
	q := c.Durable("q")
	c.Bind("x", q, "")
	p := coretest.Publication("x", "a.key", amqp.Properties{
		ContentType: "text/plain", DeliveryMode: amqp.Persistent, Priority: 3, Timestamp: 7, AppID: "app",
		Headers: amqp.Table{"zebra": int32(1), "apple": "pie", "nested": amqp.Table{"v": nil}},
	}, "in ", "", "three pieces")
	if routed, err := c.Ch.Publish(p); !routed || err != nil {
		t.Fatalf("publish: %v, %v", routed, err)
	}
	c.MustFlush()
	if found, err := c.Take(q, c.Ch, true); !found || err != nil {
		t.Fatalf("get: %v, %v", found, err)
	}
	d := c.Sink.Take()[0]
	got := c.Stored(d.LSN)
	coretest.Want(t, "body", string(got.Body), "in three pieces")
	coretest.Want(t, "size", d.Size, uint32(len(got.Body)))
	coretest.Want(t, "keys", string(got.Keys), string(p.Keys))
	coretest.Want(t, "header", string(got.Header), string(p.Header.Raw))
}

func TestRouting(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	a, b := c.Durable("a"), c.Durable("b")
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "topic"})
	c.Exchange(topology.ExchangeDeclaration{Name: "inner", Type: "fanout", Internal: true})
	c.Bind("x", a, "k.#")
	c.Bind("x", a, "k.*") // twice is once (ROUTE-01)
	c.Bind("x", b, "k.1")
	for _, test := range []struct {
		exchange, key string
		a, b          int
	}{
		{"", "a", 1, 0},
		{"", "nobody", 0, 0},
		{"x", "k.1", 1, 1},
		{"x", "k.1.2", 1, 0},
		{"x", "other", 0, 0},
	} {
		before := [2]int{c.Ready(a), c.Ready(b)}
		routed := c.Stage(c.Ch, test.exchange, test.key, coretest.Persistent, "m")
		c.MustFlush()
		what := test.exchange + "/" + test.key
		coretest.Want(t, what+" routed", routed, test.a+test.b > 0)
		coretest.Want(t, what, [2]int{c.Ready(a) - before[0], c.Ready(b) - before[1]}, [2]int{test.a, test.b})
	}

	_, err := c.Ch.Publish(coretest.Publication("nox", "k", coretest.Persistent, "m"))
	coretest.WantError(t, err, refusal.NotFound, "no exchange 'nox' in vhost '/'") // PUB-01
	_, err = c.Ch.Publish(coretest.Publication("inner", "k", coretest.Persistent, "m"))
	coretest.WantError(t, err, refusal.Forbidden, "cannot publish to internal exchange 'inner' in vhost '/'") // EXCH-09
}

func TestRouteOfAMessageFollowsTheTopology(t *testing.T) { // ROUTE-04
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "direct"})
	publish := func(want bool, when string) {
		t.Helper()
		if routed := c.Stage(c.Ch, "x", "k", coretest.Persistent, "m"); routed != want {
			t.Errorf("%s: routed %v", when, routed)
		}
	}
	publish(false, "unbound")
	c.Bind("x", q, "k")
	publish(true, "bound")
	if err := c.UnbindQueue("x", q, "k", nil); err != nil {
		t.Fatal(err)
	}
	publish(false, "unbound again")
	c.Bind("x", q, "k")
	publish(true, "bound again")
	c.DiscardQueue(q)
	publish(false, "queue deleted")
	c.Durable("q")
	publish(false, "queue declared again, without its bindings")
	c.MustFlush() // two of them were routed to the queue that is gone (CONF-06)
	coretest.Want(t, "ready in the new queue", c.Ready(q), 0)
	if err := c.DeleteExchange("x", false); err != nil {
		t.Fatal(err)
	}
	_, err := c.Ch.Publish(coretest.Publication("x", "k", coretest.Persistent, "m"))
	coretest.WantError(t, err, refusal.NotFound, "no exchange 'x' in vhost '/'")
}

func TestMessageToManyQueuesIsOneRecord(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	const queues = 40 // more than are written with each message
	for i := range queues {
		c.Bind("amq.fanout", c.Durable(fmt.Sprintf("q%d", i)), "")
	}
	for i := range 3 {
		c.Stage(c.Ch, "amq.fanout", "", coretest.Persistent, fmt.Sprint(i))
	}
	c.MustFlush()
	f.Crash(coretest.LoseIndex) // now from the log alone, where the queues are named once
	c = f.Client()
	for i := range queues {
		coretest.Want(t, "after a crash", c.Ready(fmt.Sprintf("q%d", i)), 3)
	}
	coretest.Want(t, "messages of one", c.Drain("q7"), "0 1 2")
}

func TestFullAsksForAFlush(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	body := strings.Repeat("x", 100_000)
	n := 0
	for !c.Full() {
		c.Stage(c.Ch, "", q, coretest.Persistent, body)
		n++
	}
	if n < 5 || n > 20 {
		t.Errorf("full after %d messages of 100 kB", n)
	}
	c.MustFlush()
	if c.Full() {
		t.Error("full right after a flush")
	}
	coretest.Want(t, "ready", c.Ready(q), n)
}

func TestMessageLargerThanASegment(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 10})
	c := f.Client()
	q := c.Durable("q")
	body := strings.Repeat("large ", 20_000)
	c.SendConfirmed(q, "small", body, "small")
	coretest.Want(t, "messages", c.Drain(q) == "small "+body+" small", true)
}

func TestHeadersThatCannotBeDecodedAreTheConnectionsFault(t *testing.T) { // WIRE-14
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	c.Bind("amq.headers", q, "")
	p := coretest.Publication("amq.headers", "", amqp.Properties{Headers: amqp.Table{"k": "v"}}, "m")
	raw := append([]byte(nil), p.Header.Raw...)
	raw[len(raw)-6] = '?' // the value's type
	header, err := amqp.ParseHeader(raw)
	if err != nil {
		t.Fatal(err)
	}
	p.Header = header
	for _, keys := range []amqp.Keys{amqp.MakeKeys("amq.headers", ""), amqp.MakeKeys("", q)} { // CC could be anywhere
		p.Keys = keys
		_, err = c.Ch.Publish(p)
		if e, ok := err.(*refusal.Error); !ok || e.Cause != refusal.Malformed {
			t.Errorf("%q: error %v, want one that ends the connection", keys, err)
		}
	}
	c.MustFlush()
}

func TestDeliveriesOfOneFlushKeepTheirOrder(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	a, b := c.Queue(topology.QueueDeclaration{Name: "a"}), c.Queue(topology.QueueDeclaration{Name: "b"})
	c.MustConsume(a, queue.Consumer{Tag: "a", NoAck: true})
	c.MustConsume(b, queue.Consumer{Tag: "b", NoAck: true})
	for i := range 6 {
		c.Stage(c.Ch, "", []string{"a", "b"}[i%2], coretest.Persistent, fmt.Sprint(i))
	}
	c.MustFlush()
	c.Sink.Await(t, "deliveries", func() bool { return len(c.Sink.Mu.Deliveries) == 6 })
	for i, d := range c.Sink.Take() {
		coretest.Want(t, "tag", d.Tag, queue.Tag(i+1))
	}
}

// A message whose routing takes long holds up nobody who declares something.
func TestLongRoutingLetsOthersDeclare(t *testing.T) { // TOPIC-05, CC-01
	t.Parallel()
	f := coretest.Open(t)
	c, other := f.Client(), f.Client()
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "topic"})
	q := c.Durable("q")
	for i := range 256 {
		var pattern strings.Builder
		for bit := range 60 {
			pattern.WriteString("#." + string("ab"[i>>(bit%8)&1]) + ".")
		}
		c.Bind("x", q, pattern.String()+"c")
	}
	var copies []any
	for i := range 200 {
		copies = append(copies, fmt.Sprint(strings.Repeat("a.b.", 60), i))
	}
	p := coretest.Publication("x", "k", amqp.Properties{Headers: amqp.Table{"CC": copies}}, "m")
	done := make(chan struct{})
	go func() {
		defer close(done)
		if routed, err := c.Ch.Publish(p); routed || err != nil {
			t.Errorf("publish: %v, %v", routed, err)
		}
	}()
	for !f.Broker.Routing("/") {
		runtime.Gosched()
	}
	other.Durable("new")
	select {
	case <-done:
		t.Error("the queue was declared when the message had been routed")
	default:
	}
	<-done
}

func TestMessageOnAKnownRouteIsStillChecked(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	q := c.Durable("q")
	for _, bad := range []amqp.Properties{
		{Expiration: "soon"}, {UserID: "another"}, {ReplyTo: broker.ReplyTo}, {Headers: amqp.Table{"CC": int32(1)}},
	} {
		c.Send(q, "routed", "cached", "known")
		if _, err := c.Ch.Publish(coretest.Publication("", q, bad)); err == nil {
			t.Errorf("a message with %+v was accepted", bad)
		}
	}
	coretest.Want(t, "ready", c.Ready(q), 12)
}

// BenchmarkPublish measures the staging of transient messages, without the log.
func BenchmarkPublish(b *testing.B) {
	for _, second := range []string{"same", "other"} {
		b.Run("key="+second, func(b *testing.B) {
			c := coretest.Open(b).Client()
			p, next := coretest.Publication("", c.Durable("same"), amqp.Properties{}, "body"), coretest.Publication("", c.Durable(second), amqp.Properties{}, "body")
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if _, err := c.Ch.Publish(p); err != nil {
					b.Fatal(err)
				}
				if p, next = next, p; i%256 == 0 {
					c.Drop()
				}
			}
		})
	}
}
