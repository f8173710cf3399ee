package e2e_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// QUEUE-01, QUEUE-02
func TestServerNamesAQueueWithoutAName(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	one, two := c.Declare("", brokertest.QueueSpec{Exclusive: true}), c.Declare("", brokertest.QueueSpec{Exclusive: true})
	for _, name := range []string{one, two} {
		if rest, ok := strings.CutPrefix(name, "amq.gen-"); !ok || len(rest) != 22 {
			t.Errorf("server-named queue is called %q", name)
		}
	}
	if one == two {
		t.Error("two queues of one name")
	}
}

// QUEUE-02
func TestEmptyNameMeansTheLastDeclaredQueue(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Bind("", "", "amq.direct", nil) // key and queue are the last declared queue's name
	c.Send("amq.direct", q, "found")
	got, ok, err := c.Get("", true)
	if err != nil || !ok || string(got.Body) != "found" {
		t.Fatalf("got %q, %v, %v", got.Body, ok, err)
	}
	_, _, err = c.NewChannel().Get("", true)
	brokertest.WantError(t, err, 404, "NOT_FOUND - no previously declared queue")
}

// QUEUE-09: other connections may publish to an exclusive queue, but cannot use it in any other way.
func TestExclusiveQueueIsLockedForOtherConnections(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	owner, stranger := b.Connect(t), b.Connect(t)
	q := owner.Declare("mine405", brokertest.QueueSpec{Exclusive: true}) // a short name, because long reply texts are truncated
	owner.Bind(q, "bound", "amq.direct", nil)
	locked := "RESOURCE_LOCKED - cannot obtain exclusive access to locked queue '" + q + "' in vhost '/'. " +
		"It could be originally declared on another connection or the exclusive property value " +
		"does not match that of the original declaration."
	for name, use := range map[string]func(*brokertest.Chan) error{
		"declare": func(ch *brokertest.Chan) error {
			_, err := ch.QueueDeclare(q, false, false, true, false, nil)
			return err
		},
		"passive declare": func(ch *brokertest.Chan) error {
			_, err := ch.QueueDeclarePassive(q, false, false, true, false, nil)
			return err
		},
		"bind":   func(ch *brokertest.Chan) error { return ch.QueueBind(q, "key", "amq.direct", false, nil) },
		"unbind": func(ch *brokertest.Chan) error { return ch.QueueUnbind(q, "bound", "amq.direct", nil) },
		"consume": func(ch *brokertest.Chan) error {
			_, err := ch.Consume(q, "", false, false, false, false, nil)
			return err
		},
		"get":    func(ch *brokertest.Chan) error { _, _, err := ch.Get(q, false); return err },
		"purge":  func(ch *brokertest.Chan) error { _, err := ch.QueuePurge(q, false); return err },
		"delete": func(ch *brokertest.Chan) error { _, err := ch.QueueDelete(q, false, false, false); return err },
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WantError(t, use(stranger.NewChannel()), 405, locked)
		})
	}
	stranger.Send("", q, "but this arrives")
	owner.NewChannel().WantBodies(q, "but this arrives")
}

// QUEUE-09
func TestSharedQueueCannotBecomeExclusive(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := c.Declare("shared405", brokertest.QueueSpec{})
	_, err := c.QueueDeclare(q, false, false, true, false, nil)
	brokertest.WantError(t, err, 405, "RESOURCE_LOCKED - cannot obtain exclusive access to locked queue '"+q+"' in vhost '/'. "+
		"It could be originally declared on another connection or the exclusive property value "+
		"does not match that of the original declaration.")
}

// QUEUE-10, ERR-08, ERR-09
func TestExclusiveQueueGoesWithItsConnection(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	watcher := b.Connect(t)
	for name, end := range map[string]func(*brokertest.Client, *tap){
		"closed": func(c *brokertest.Client, _ *tap) { c.Disconnect() },
		"lost":   func(_ *brokertest.Client, tapped *tap) { _ = tapped.Conn.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			c, tapped := connectTapped(t, b, amqp.Config{})
			q := c.Queue("mine", brokertest.QueueSpec{Exclusive: true})
			bound := watcher.NewChannel()
			confirmations := watchRoute(t, bound, q)
			if !confirmations() {
				t.Fatal("the queue is not reached while its connection lives")
			}
			end(c, tapped)
			for confirmations() { // until the broker notices
			}
		})
	}
}

// watchRoute returns a function that reports whether a mandatory publish still reaches the queue.
func watchRoute(t *testing.T, ch *brokertest.Chan, queue string) func() bool {
	t.Helper()
	ch.ConfirmMode()
	returns := ch.NotifyReturn(make(chan amqp.Return, 1))
	return func() bool {
		t.Helper()
		confirmation, err := ch.PublishWithDeferredConfirm("", queue, true, false, amqp.Publishing{})
		check(t, err)
		ch.WantConfirmed(confirmation)
		select {
		case <-returns: // comes before the confirm: PUB-05
			return false
		default:
			return true
		}
	}
}

// QUEUE-08
func TestQueueRedeclaredOtherwise(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-message-ttl": int32(60000)}})
	mismatch := func(arg, received, current string) string {
		return "PRECONDITION_FAILED - inequivalent arg '" + arg + "' for queue '" + q +
			"' in vhost '/': received " + received + " but current is " + current
	}
	sameArgs := amqp.Table{"x-message-ttl": int64(60000), "unknown": "ignored"}
	cases := map[string]struct {
		spec brokertest.QueueSpec
		text string
	}{
		"durable":     {brokertest.QueueSpec{Args: sameArgs}, mismatch("durable", "'false'", "'true'")},
		"auto-delete": {brokertest.QueueSpec{Durable: true, AutoDelete: true, Args: sameArgs}, mismatch("auto_delete", "'true'", "'false'")},
		"argument": {
			brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-message-ttl": int32(5)}},
			mismatch("x-message-ttl", "'5'", "'60000'"),
		},
		"argument missing": {
			brokertest.QueueSpec{Durable: true},
			mismatch("x-message-ttl", "none", "the value '60000' of type 'signedint'"),
		},
		"argument added": {
			brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-message-ttl": int32(60000), "x-max-length": int64(5)}},
			mismatch("x-max-length", "the value '5' of type 'long'", "none"),
		},
	}
	for name, row := range cases {
		t.Run(name, func(t *testing.T) {
			_, err := c.NewChannel().QueueDeclare(q, row.spec.Durable, row.spec.AutoDelete, false, false, row.spec.Args)
			brokertest.WantError(t, err, 406, row.text)
		})
	}
	same := c.NewChannel()
	if _, err := same.QueueDeclare(q, true, false, false, false, sameArgs); err != nil {
		t.Errorf("the same declaration again: %v", err)
	}
	if _, err := same.QueueDeclarePassive(q, false, true, false, false, nil); err != nil {
		t.Errorf("passive: %v", err)
	}
}

// QUEUE-05, QUEUE-07, QUEUE-14, CONS-10
func TestQueueRefusals(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	const missing = "NOT_FOUND - no queue 'noq' in vhost '/'"
	cases := map[string]struct {
		code int
		text string
		do   func(*brokertest.Chan) error
	}{
		"reserved name": {
			403, "ACCESS_REFUSED - queue name 'amq.foo' contains reserved prefix 'amq.*'",
			func(ch *brokertest.Chan) error {
				_, err := ch.QueueDeclare("amq.foo", false, false, false, false, nil)
				return err
			},
		},
		"passive declare": {404, missing, func(ch *brokertest.Chan) error {
			_, err := ch.QueueDeclarePassive("noq", false, false, false, false, nil)
			return err
		}},
		"consume": {404, missing, func(ch *brokertest.Chan) error {
			_, err := ch.Consume("noq", "", false, false, false, false, nil)
			return err
		}},
		"get":   {404, missing, func(ch *brokertest.Chan) error { _, _, err := ch.Get("noq", false); return err }},
		"purge": {404, missing, func(ch *brokertest.Chan) error { _, err := ch.QueuePurge("noq", false); return err }},
	}
	for name, row := range cases {
		t.Run(name, func(t *testing.T) {
			brokertest.WantError(t, row.do(c.NewChannel()), row.code, row.text)
		})
	}
}

// QUEUE-11
func TestAutoDeleteQueueGoesWithItsLastConsumer(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{AutoDelete: true})
	c.Send("", q, "waits for a consumer")
	c.WantBodies(q, "waits for a consumer") // basic.get does not count as a consumer
	second := c.NewChannel()
	c.NewConsumer(q, brokertest.ConsumerSpec{Tag: "one"})
	second.NewConsumer(q, brokertest.ConsumerSpec{Tag: "two"})
	check(t, c.Cancel("one", false))
	c.Ready(q) // exists: there is another consumer
	check(t, second.Close())
	_, err := c.QueueDeclarePassive(q, false, true, false, false, nil)
	brokertest.WantError(t, err, 404, "NOT_FOUND - no queue '"+q+"' in vhost '/'")
}

// QUEUE-14
func TestPurgeRemovesOnlyReadyMessages(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.SendAll("", q, "one", "two", "three")
	held := c.WantBodies(q, "one")[0]
	n, err := c.QueuePurge(q, false)
	if err != nil || n != 2 {
		t.Fatalf("purged %d, %v", n, err)
	}
	c.WantReady(q, 0)
	check(t, held.Nack(false, true))
	c.WantReady(q, 1)
	c.WantBodies(q, "one")
}

// QUEUE-12
func TestDeleteIfUnusedAndIfEmpty(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.SendAll("", q, "one", "two")
	c.Prefetch(1)
	consumer := c.NewConsumer(q, brokertest.ConsumerSpec{Tag: "tag"})
	held := consumer.WantBodies("one")[0]
	c.WantReady(q, 1)

	_, err := c.NewChannel().QueueDelete(q, true, false, false)
	brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - queue '"+q+"' in vhost '/' in use")
	_, err = c.NewChannel().QueueDelete(q, false, true, false)
	brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - queue '"+q+"' in vhost '/' not empty")
	check(t, c.Cancel("tag", false))
	if n, err := c.NewChannel().QueueDelete(q, true, false, false); err != nil || n != 1 {
		t.Fatalf("deleted with %d messages, %v", n, err)
	}
	check(t, held.Ack(false))
	// Neither that ack (ACK-09) nor a second delete is an error.
	if n, err := c.QueueDelete(q, true, true, false); err != nil || n != 0 {
		t.Fatalf("deleted again with %d messages, %v", n, err)
	}
}

// QUEUE-12: a queue with only unacked messages counts as empty.
func TestDeleteIfEmptyIgnoresUnsettledMessages(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Send("", q, "held")
	c.WantBodies(q, "held")
	if n, err := c.QueueDelete(q, false, true, false); err != nil || n != 0 {
		t.Fatalf("deleted with %d messages, %v", n, err)
	}
}

// QUEUE-06
func TestDeclareTellsMessagesAndConsumers(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.SendAll("", q, "one", "two", "three")
	c.WantBodies(q, "one")
	c.Prefetch(1)
	c.NewConsumer(q, brokertest.ConsumerSpec{}).WantBodies("two")
	state, err := c.QueueDeclare(q, false, false, false, false, nil)
	check(t, err)
	if state.Messages != 1 || state.Consumers != 1 {
		t.Errorf("declare-ok tells %d messages and %d consumers", state.Messages, state.Consumers)
	}
}

// A queue recreated with the same name is a new queue.
func TestRecreatedQueueStartsEmpty(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Bind(q, "key", "amq.direct", nil)
	c.SendAll("", q, "one", "two")
	if n, err := c.QueueDelete(q, false, false, false); err != nil || n != 2 {
		t.Fatalf("deleted with %d messages, %v", n, err)
	}
	c.Queue("q", brokertest.QueueSpec{})
	c.Send("amq.direct", "key", "the binding went along")
	c.WantReady(q, 0)
}

// ERR-11: a method that succeeds gets no reply; one that fails causes the usual close.
func TestNoWaitMethods(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q, e, hub := c.Name("q"), c.Name("e"), c.Name("hub")
	must := func(err error) {
		t.Helper()
		check(t, err)
	}
	c.ConfirmMode() // the library waits for a reply even to a no-wait confirm.select
	must(c.ExchangeDeclare(e, "fanout", false, false, false, true, nil))
	must(c.ExchangeDeclare(hub, "fanout", false, false, false, true, nil))
	_, err := c.QueueDeclare(q, false, false, false, true, nil)
	must(err)
	must(c.QueueBind(q, "", e, true, nil))
	must(c.ExchangeBind(e, "", hub, true, nil))
	c.SendConfirmed(hub, "", amqp.Publishing{Body: []byte("purged")})
	_, err = c.QueuePurge(q, true)
	must(err)
	c.SendConfirmed(hub, "", amqp.Publishing{Body: []byte("kept")})
	deliveries, err := c.Consume(q, "tag", true, false, false, true, nil)
	must(err)
	(&brokertest.Consumer{T: t, Deliveries: deliveries}).WantBodies("kept")
	must(c.Cancel("tag", true))
	must(c.ExchangeUnbind(e, "", hub, true, nil))
	must(c.ExchangeDelete(e, false, true))
	must(c.ExchangeDelete(hub, false, true))
	_, err = c.QueueDelete(q, false, false, true)
	must(err)
	_, err = c.QueueDeclarePassive(q, false, false, false, false, nil)
	brokertest.WantError(t, err, 404, "NOT_FOUND - no queue '"+q+"' in vhost '/'")

	failing := c.NewChannel()
	must(failing.QueueBind("noq", "", "amq.direct", true, nil))
	failing.WantClosed(404, "NOT_FOUND - no queue 'noq' in vhost '/'")
}
