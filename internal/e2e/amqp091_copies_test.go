package e2e_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// CC-01, CC-02, ROUTE-01: CC and BCC keys route to more queues, with one copy per queue. BCC is not delivered.
func TestSenderSelectedDistribution(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	e := c.Exchange("e", "direct", brokertest.ExchangeSpec{})
	to, copied, blind := c.Queue("to", brokertest.QueueSpec{}), c.Queue("cc", brokertest.QueueSpec{}), c.Queue("bcc", brokertest.QueueSpec{})
	c.Bind(to, "to", e, nil)
	c.Bind(to, "cc", e, nil)
	c.Bind(copied, "cc", e, nil)
	c.Bind(blind, "bcc", e, nil)
	c.SendMessage(e, "to", amqp.Publishing{Body: []byte("m"), Headers: amqp.Table{
		"CC": []any{"cc", int32(7)}, "BCC": []any{"bcc"}, "other": "kept",
	}})
	for _, q := range []string{to, copied, blind} {
		got := c.WantBodies(q, "m")[0]
		if got.RoutingKey != "to" || got.Headers["other"] != "kept" || got.Headers["CC"] == nil {
			t.Errorf("%s: key %q, headers %v", q, got.RoutingKey, got.Headers)
		}
		if _, shown := got.Headers["BCC"]; shown {
			t.Errorf("%s: the blind copies are shown: %v", q, got.Headers)
		}
		c.WantReady(q, 0)
	}
}

// CC-01: copies also work through the default exchange. A header that is not a list is rejected.
func TestCopiesMustBeAList(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	a, b := c.Queue("a", brokertest.QueueSpec{}), c.Queue("b", brokertest.QueueSpec{})
	c.SendMessage("", a, amqp.Publishing{Body: []byte("m"), Headers: amqp.Table{"CC": []any{b}}})
	c.WantBodies(a, "m")
	c.WantBodies(b, "m")
	for _, header := range []string{"CC", "BCC"} {
		failing := c.NewChannel()
		failing.SendMessage("", a, amqp.Publishing{Headers: amqp.Table{header: b}})
		failing.WantClosed(406, `PRECONDITION_FAILED - invalid message: {unacceptable_type_in_header,"`+header+`",longstr}`)
	}
}

// REPLY-01, REPLY-02, REPLY-05: invalid uses of the pseudo-queue.
func TestDirectReplyToRefusals(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	const pseudo = "amq.rabbitmq.reply-to"
	_, err := c.NewChannel().Consume(pseudo, "", false, false, false, false, nil)
	brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - reply consumer cannot acknowledge")

	twice := c.NewChannel()
	if _, err := twice.Consume(pseudo, "", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	_, err = twice.Consume(pseudo, "", true, false, false, false, nil)
	brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - reply consumer already set")

	without := c.NewChannel()
	without.SendMessage("", "nowhere", amqp.Publishing{ReplyTo: pseudo})
	without.WantClosed(406, "PRECONDITION_FAILED - fast reply consumer does not exist")

	if _, err := c.QueueDeclarePassive(pseudo, false, false, false, false, nil); err != nil {
		t.Errorf("declaring the pseudo queue: %v", err)
	}
	_, _, err = c.NewChannel().Get(pseudo, true)
	brokertest.WantError(t, err, 404, "NOT_FOUND - no queue 'amq.rabbitmq.reply-to' in vhost '/'")
}

// REPLY-04, REPLY-05: a requester that is gone is unreachable, and a responder can check whether it still exists.
func TestRepliesToAGoneRequesterAreUnroutable(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	server := b.Connect(t)
	requests := server.Queue("requests", brokertest.QueueSpec{})
	caller := b.Connect(t)
	answers, err := caller.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
	check(t, err)
	caller.SendMessage("", requests, amqp.Publishing{ReplyTo: "amq.rabbitmq.reply-to"})
	to := server.Fetch(requests).ReplyTo
	if _, err := server.QueueDeclarePassive(to, false, false, false, false, nil); err != nil {
		t.Fatalf("the requester is not there: %v", err)
	}
	server.Send("", to, "answer")
	if got := brokertest.Await(t, "the answer", answers); string(got.Value.Body) != "answer" || got.Value.RoutingKey != to || got.Value.Exchange != "" {
		t.Errorf("answer %+v", got.Value)
	}
	caller.Disconnect()

	returns := server.NotifyReturn(make(chan amqp.Return, 1))
	check(t, server.Publish("", to, true, false, amqp.Publishing{Body: []byte("late")}))
	brokertest.Await(t, "basic.return", returns)
	_, err = server.QueueDeclarePassive(to, false, false, false, false, nil)
	brokertest.WantError(t, err, 404, "NOT_FOUND - no queue '"+to+"' in vhost '/'")
}

// DLX-02, DLX-03, DLX-06: a dead letter is also routed by its BCC keys, which stay hidden.
func TestDeadLetterGoesToAllKeys(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	dlx := c.Exchange("dlx", "direct", brokertest.ExchangeSpec{})
	dlqs := []string{c.Queue("to.dlq", brokertest.QueueSpec{}), c.Queue("cc.dlq", brokertest.QueueSpec{}), c.Queue("bcc.dlq", brokertest.QueueSpec{})}
	q := c.Queue("q", brokertest.QueueSpec{Args: amqp.Table{"x-dead-letter-exchange": dlx}})
	for i, key := range []string{q, "cc", "bcc"} {
		c.Bind(dlqs[i], key, dlx, nil)
	}
	c.SendMessage("", q, amqp.Publishing{Body: []byte("m"), Headers: amqp.Table{"CC": []any{"cc"}, "BCC": []any{"bcc"}}})
	c.Must(c.Fetch(q).Reject(false))
	for _, dlq := range dlqs {
		got := buried(c.Chan, dlq)
		death := wantDeath(t, got, "rejected", q, 1)
		if keys, _ := death["routing-keys"].([]any); len(keys) != 2 || keys[0] != q || keys[1] != "cc" {
			t.Errorf("%s: routing keys %v", dlq, death["routing-keys"])
		}
		if _, shown := got.Headers["BCC"]; shown || got.Headers["CC"] == nil {
			t.Errorf("%s: headers %v", dlq, got.Headers)
		}
	}

	// With x-dead-letter-routing-key, the CC and BCC keys are ignored.
	plain := c.Queue("plain", brokertest.QueueSpec{Args: amqp.Table{"x-dead-letter-exchange": dlx, "x-dead-letter-routing-key": "bcc"}})
	c.SendMessage("", plain, amqp.Publishing{Body: []byte("n"), Headers: amqp.Table{"CC": []any{"cc"}, "BCC": []any{q}}})
	c.Must(c.Fetch(plain).Reject(false))
	buried(c.Chan, dlqs[2])
	c.WantReady(dlqs[0], 0)
	c.WantReady(dlqs[1], 0)
}
