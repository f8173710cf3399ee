package partstest_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestDelayedMessagesComeInTheOrderInWhichTheyAreDue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := coretest.Open(t)
		c := f.Client()
		c.DelayedExchange("later", "direct", "q", "k")
		c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
		for _, m := range []struct {
			body  string
			delay int
		}{{"slow", 60}, {"quick", 20}, {"middle", 40}, {"at once", 0}} {
			if !c.Stage(c.Ch, "later", "k", coretest.Delay(m.delay, nil), m.body) {
				t.Errorf("%s counts as unroutable", m.body)
			}
		}
		c.MustFlush()
		coretest.Want(t, "deliveries", c.Received(4), "at once quick middle slow")
	})
}

func TestFullQueueTakesDelayedMessagesThatWereConfirmed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := coretest.Open(t).Client()
		c.DelayedExchange("later", "fanout", "roomy", "")
		c.DurableWith("full", amqp.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
		c.Bind("later", "full", "")
		for _, body := range []string{"a", "b", "c"} {
			c.Stage(c.Ch, "later", "", coretest.Delay(20, nil), body)
		}
		c.MustFlush()
		c.MustConsume("roomy", queue.Consumer{Tag: "c", NoAck: true})
		coretest.Want(t, "deliveries", c.Received(3), "a b c")
		coretest.Want(t, "in the full queue", c.Ready("full"), 3)
	})
}

func TestDelayedMessageTellsThatItWasDelayed(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DelayedExchange("later", "direct", "q", "k")
	c.Post("later", "k", coretest.Delay(10, amqp.Table{"mine": "kept"}), "m")
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	c.Sink.Await(t, "delivery", func() bool { return len(c.Sink.Mu.Deliveries) == 1 })
	d := c.Sink.Take()[0]
	coretest.Want(t, "x-delay", fmt.Sprint(c.Header(d, "x-delay")), "-10")
	coretest.Want(t, "other header", fmt.Sprint(c.Header(d, "mine")), "kept")
}

// Clients write numbers as text, and as floating point.
func TestDelayMayBeAnyNumber(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DelayedExchange("later", "direct", "q", "k")
	send := func(delay any) {
		c.Stage(c.Ch, "later", "k", amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-delay": delay}}, fmt.Sprint(delay))
	}
	for _, delay := range []any{"3600000", 3600000.0, int64(1) << 40, "99999999999999999999"} {
		send(delay)
	}
	for _, delay := range []any{"soon", 40.9, "60"} { // in the order of their due times, however long staging takes
		send(delay)
	}
	c.MustFlush()
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	c.Sink.Await(t, "deliveries", func() bool { return len(c.Sink.Mu.Deliveries) == 3 })
	var told []string
	for _, d := range c.Sink.Take() {
		told = append(told, fmt.Sprint(c.Header(d, "x-delay")))
	}
	coretest.Want(t, "x-delay", told, []string{"soon", "-40", "-60"})
	for _, end := range []func(){f.Restart, func() { f.Crash(coretest.LoseIndex) }} { // and nobody forgets how long they wait
		end()
		coretest.Want(t, "held", f.Held("/"), 4)
	}
}

// The bindings of the moment at which it is due count.
func TestDelayedMessageIsRoutedWhenItIsDue(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DelayedExchange("later", "fanout", "early", "")
	c.Durable("late")
	c.Post("later", "", coretest.Delay(200, nil), "m")
	if err := c.UnbindQueue("later", "early", "", nil); err != nil {
		t.Fatal(err)
	}
	c.Bind("later", "late", "")
	c.MustConsume("late", queue.Consumer{Tag: "c", NoAck: true})
	coretest.Want(t, "deliveries", c.Received(1), "m")
	coretest.Want(t, "in the queue that was bound before", c.Ready("early"), 0)
}

func TestDelayedMessageKeepsItsCopies(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DelayedExchange("later", "direct", "q", "k")
	for _, name := range []string{"copied", "hidden", "now"} {
		c.Durable(name)
		c.Bind("later", name, name)
	}
	// One way leads to a queue without a delay, which must not see the blind copies either.
	c.DurableExchange("first", "fanout")
	c.Bind("first", "now", "")
	if err := c.BindExchange("first", "later", "", nil); err != nil {
		t.Fatal(err)
	}
	c.Post("first", "k", coretest.Delay(10, amqp.Table{"CC": []any{"copied"}, "BCC": []any{"hidden"}}), "m")
	c.MustConsume("now", queue.Consumer{Tag: "now", NoAck: true})
	c.MustConsume("q", queue.Consumer{Tag: "q", NoAck: true})
	c.MustConsume("copied", queue.Consumer{Tag: "copied", NoAck: true})
	c.MustConsume("hidden", queue.Consumer{Tag: "hidden", NoAck: true})
	c.Sink.Await(t, "4 deliveries", func() bool { return len(c.Sink.Mu.Deliveries) == 4 })
	for _, d := range c.Sink.Take() {
		if blind := c.Header(d, "BCC"); blind != nil {
			t.Errorf("%s sees BCC %v", d.Consumer.Tag, blind)
		}
		if d.Consumer.Tag == "now" && fmt.Sprint(c.Header(d, "x-delay")) != "10" {
			t.Errorf("what was not held says x-delay %v", c.Header(d, "x-delay"))
		}
	}
}

// REPLY-02: also where the header that is stored still has the blind copies.
func TestDelayedRequestSaysWhoAsks(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DelayedExchange("later", "direct", "q", "k")
	if err := c.Ch.Replies.Consume(&queue.Consumer{Tag: "r", NoAck: true}, func() {}); err != nil {
		t.Fatal(err)
	}
	p := coretest.Delay(10, amqp.Table{"BCC": []any{"nobody"}})
	p.ReplyTo = broker.ReplyTo
	c.Post("later", "k", p, "m")
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	c.Sink.Await(t, "delivery", func() bool { return len(c.Sink.Mu.Deliveries) == 1 })
	h := c.ParseHeader(c.Stored(c.Sink.Take()[0].LSN).Header)
	if to := string(h.ReplyTo()); !strings.HasPrefix(to, broker.ReplyTo+".") {
		t.Errorf("reply-to is %q", to)
	}
}

// LEN-03: what an exchange remembers is published like anything else.
func TestHistoryIsNotToldToAFullQueue(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableExchange("recent", "x-recent-history")
	c.Refusing("q", 2)
	for _, body := range []string{"1", "2", "3"} {
		c.Stage(c.Ch, "recent", "", coretest.Persistent, body)
	}
	c.MustFlush()
	c.Bind("recent", "q", "")
	coretest.Want(t, "told", c.Drain("q"), "1 2")
}

// More than fits one batch.
func TestLongHistoryIsToldInOrder(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableExchange("recent", "x-recent-history")
	c.Durable("q")
	body, told := strings.Repeat("m", 100<<10), make([]string, 20)
	for i := range told {
		told[i] = fmt.Sprint(i, body)
		c.Post("recent", "", coretest.Persistent, told[i])
	}
	c.Bind("recent", "q", "")
	if got := c.Drain("q"); got != strings.Join(told, " ") {
		t.Errorf("told %d octets", len(got))
	}
}

func TestWhatIsHeldSurvivesAnyEnd(t *testing.T) {
	t.Parallel()
	for _, end := range coretest.Ends {
		t.Run(end.Name, func(t *testing.T) {
			f := coretest.Open(t)
			c := f.Client()
			c.DelayedExchange("later", "direct", "q", "k")
			coretest.SelectConfirms(t, c.Ch)
			c.Stage(c.Ch, "later", "k", coretest.Delay(coretest.AnHour, nil), "hour")
			c.Stage(c.Ch, "later", "k", coretest.Delay(300, nil), "soon")
			transient := coretest.Delay(250, nil)
			transient.DeliveryMode = 1
			c.Post("later", "k", transient, "transient")
			c.Sink.Await(t, "confirms", func() bool { return c.Sink.ConfirmedLocked(1) == 3 })
			end.End(f)
			coretest.Want(t, "queues that the broker tells of", f.Broker.Recovery().Queues, 1)
			c = f.Client()
			c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
			got := strings.ReplaceAll(c.Received(1), "transient", "")
			for got = strings.TrimSpace(got); !strings.Contains(got, "soon"); {
				got += " " + c.Received(1)
			}
			end.End(f) // and what went on is not there twice
			c = f.Client()
			if got := c.Drain("q"); strings.Contains(got, "soon") && !strings.Contains(got, "soon+") {
				t.Errorf("again after another end: %s", got)
			}
			coretest.Want(t, "held", f.Held("/"), 1)
		})
	}
}

func TestDeletedExchangeDropsWhatItHeld(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DelayedExchange("later", "direct", "q", "k")
	c.Post("later", "k", coretest.Delay(coretest.AnHour, nil), "m")
	coretest.Want(t, "held", f.Held("/"), 1)
	if err := c.DeleteExchange("later", false); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "held", f.Held("/"), 0)
	c.DelayedExchange("later", "direct", "q", "k")
	coretest.Want(t, "held by its namesake", f.Held("/"), 0)
	f.Crash()
	coretest.Want(t, "held after a crash", f.Held("/"), 0)
}

// An exchange that deletes itself with its last binding, and one that does not survive a restart.
func TestExchangeThatGoesByItselfDropsWhatItHeld(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	hold := func(name string, autoDelete bool) {
		c.Exchange(topology.ExchangeDeclaration{
			Name: name, Type: "x-delayed-message", AutoDelete: autoDelete, Arguments: amqp.Table{"x-delayed-type": "fanout"},
		})
		c.Bind(name, "q", "")
		c.Post(name, "", coretest.Delay(coretest.AnHour, nil), "m")
	}
	hold("auto", true)
	hold("transient", false)
	coretest.Want(t, "held", f.Held("/"), 2)
	if err := c.UnbindQueue("auto", "q", "", nil); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "held without the one", f.Held("/"), 1)
	f.Restart()
	coretest.Want(t, "held after a restart", f.Held("/"), 0)
}

// A delay as a retry: dead letters are held like what a client publishes.
func TestDeadLettersAreHeldToo(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DelayedExchange("later", "fanout", "q", "")
	c.Queue(topology.QueueDeclaration{Name: "first", Durable: true, Arguments: amqp.Table{"x-dead-letter-exchange": "later"}})
	c.Post("", "first", coretest.Delay(30, nil), "m")
	c.Drain("first")
	c.Ch.Settle(0, 1, false, queue.Rejected)
	c.MustFlush()
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	c.Sink.Await(t, "delivery", func() bool { return len(c.Sink.Mu.Deliveries) == 1 })
	d := c.Sink.Take()[0]
	coretest.Want(t, "x-delay", fmt.Sprint(c.Header(d, "x-delay")), "-30")
	if deaths, _ := c.Header(d, "x-death").([]any); len(deaths) != 1 {
		t.Errorf("x-death %v", deaths)
	}
}

// TTL counts from the moment at which it is due, not from the publish.
func TestTimeToLiveBeginsWhenTheDelayIsOver(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DelayedExchange("later", "direct", "q", "k")
	p := coretest.Delay(50, nil)
	expiration := "20000"
	p.Expiration = expiration
	before := time.Now().UnixMilli()
	c.Post("later", "k", p, "m")
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	c.Sink.Await(t, "delivery", func() bool { return len(c.Sink.Mu.Deliveries) == 1 })
	record := c.Record(c.Sink.Take()[0].LSN)
	if record.Time() < before+50 {
		t.Errorf("the message's time is %d ms after its publish, want 50 at least", record.Time()-before)
	}
}

func tell(c *coretest.Client, exchange string, bodies ...string) {
	c.F.Helper()
	for _, body := range bodies {
		c.Stage(c.Ch, exchange, "key", coretest.Persistent, body)
	}
	c.MustFlush()
}

func TestNewBindingIsToldTheRecentHistory(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.HistoryExchange("news", amqp.Table{"x-recent-history-length": int32(3)})
	if c.Stage(c.Ch, "news", "key", coretest.Persistent, "0") {
		t.Error("a message that is only remembered counts as routed")
	}
	tell(c, "news", "1", "2", "3", "4")
	c.DurableBound("news", "q", "")
	coretest.Want(t, "told", c.Drain("q"), "2 3 4")
	c.Bind("news", "q", "") // again: it is no new binding
	coretest.Want(t, "told again", c.Ready("q"), 0)
	tell(c, "news", "5")
	coretest.Want(t, "then", c.Drain("q"), "5")
	c.DurableBound("news", "second", "")
	coretest.Want(t, "told to another", c.Drain("second"), "3 4 5")
}

func TestMessageMayRefuseToBeRemembered(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.HistoryExchange("news", nil)
	c.DurableBound("news", "bound", "")
	for _, store := range []bool{true, false} {
		p := amqp.Properties{DeliveryMode: 2, Headers: amqp.Table{"x-recent-history-no-store": !store}}
		c.Stage(c.Ch, "news", "key", p, fmt.Sprintf("store=%v", store))
	}
	c.MustFlush()
	coretest.Want(t, "delivered", c.Drain("bound"), "store=true store=false")
	c.DurableBound("news", "q", "")
	coretest.Want(t, "told", c.Drain("q"), "store=true")
}

func TestExchangeIsToldTheRecentHistory(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.HistoryExchange("news", nil)
	tell(c, "news", "1", "2")
	c.DurableExchange("next", "direct")
	c.DurableBound("next", "q", "key")
	if err := c.BindExchange("news", "next", "", nil); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "told", c.Drain("q"), "1 2")
}

func TestHistorySurvivesAnyEnd(t *testing.T) {
	t.Parallel()
	for _, end := range coretest.Ends {
		t.Run(end.Name, func(t *testing.T) {
			f := coretest.Open(t)
			c := f.Client()
			c.HistoryExchange("news", amqp.Table{"x-recent-history-length": int32(2)})
			coretest.SelectConfirms(t, c.Ch)
			tell(c, "news", "1", "2", "3")
			c.Sink.Await(t, "confirms", func() bool { return c.Sink.ConfirmedLocked(1) == 3 })
			end.End(f)
			c = f.Client()
			c.DurableBound("news", "q", "")
			coretest.Want(t, "told", c.Drain("q"), "2 3")
		})
	}
}

// LavinMQ's policy key: any exchange can be made to hold messages, and stop doing so; what it holds goes on.
func TestPolicyMakesAnExchangeHoldMessages(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	c.DurableExchange("x", "direct")
	c.Bind("x", "q", "k")
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	publish := func(body string, ms int) {
		c.Post("x", "k", coretest.Delay(ms, nil), body)
	}
	publish("1", coretest.AnHour)
	coretest.Want(t, "without the policy", c.Received(1), "1")
	f.Policy("^x", amqp.Table{"delayed-message": true})
	c.DurableExchange("x2", "fanout")
	c.Bind("x2", "q", "")
	publish("2", 1500)
	c.Stage(c.Ch, "x2", "", coretest.Delay(coretest.AnHour, nil), "held")
	publish("3", 0)
	coretest.Want(t, "at once", c.Received(1), "3")
	coretest.Want(t, "held", f.Held("/"), 2)
	f.DropPolicy("^x", false)
	publish("4", coretest.AnHour)
	coretest.Want(t, "with the policy gone", c.Received(2), "4 2")
	f.Policy("^x", amqp.Table{"delayed-message": true})
	publish("5", coretest.AnHour)
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "held after a crash", f.Held("/"), 2)
}
