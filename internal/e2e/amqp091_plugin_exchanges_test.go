package e2e_test

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// needsPlugin skips the test if an external broker lacks the plugin for the given exchange type.
func needsPlugin(t testing.TB, b *brokertest.Broker, kind string) {
	t.Helper()
	if !b.External() {
		return
	}
	c := b.Connect(t)
	if err := c.ExchangeDeclare(c.Name("probe"), kind, false, true, false, false, amqp.Table{"x-delayed-type": "direct"}); err != nil {
		t.Skipf("that broker has no exchanges of type %s: %v", kind, err)
	}
	c.Must(c.ExchangeDelete(c.Name("probe"), false, false))
}

// Chapter 7.6, x-delayed-message: messages are never early, arrive in order of due time, and are marked as delayed.
func TestDelayedMessages(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	needsPlugin(t, b, "x-delayed-message")
	c := b.Connect(t)
	e := c.Exchange("e", "x-delayed-message", brokertest.ExchangeSpec{Durable: true, Args: amqp.Table{"x-delayed-type": "topic"}})
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	c.Bind(q, "a.*", e, nil)
	c.ConfirmMode()
	start := time.Now()
	for body, delay := range map[string]any{
		"second": int32(400), "first": int64(200), "at once": int32(0), "negative": int32(-5), "text": "600",
	} {
		c.SendConfirmed(e, "a.b", amqp.Publishing{Body: []byte(body), Headers: amqp.Table{"x-delay": delay}})
	}
	for range 2 {
		if got := c.Fetch(q); string(got.Body) != "at once" && string(got.Body) != "negative" {
			t.Errorf("%s was not delayed", got.Body)
		}
	}
	for _, want := range []struct {
		body    string
		delay   any
		atLeast time.Duration
	}{{"first", int64(-200), 200 * time.Millisecond}, {"second", int64(-400), 400 * time.Millisecond}, {"text", int64(-600), 600 * time.Millisecond}} {
		got := c.Fetch(q)
		if string(got.Body) != want.body || time.Since(start) < want.atLeast {
			t.Errorf("%q after %v, want %q after %v", got.Body, time.Since(start), want.body, want.atLeast)
		}
		if delay := got.Headers["x-delay"]; delay != want.delay {
			t.Errorf("x-delay of %q is %v (%[2]T), want %v", got.Body, delay, want.delay)
		}
		if got.Exchange != e || got.RoutingKey != "a.b" {
			t.Errorf("published to %q with %q", got.Exchange, got.RoutingKey)
		}
	}
}

// CONF-09, chapter 7.6: a confirmed delayed message is stored and survives a restart.
func TestDelayedMessagesSurviveARestart(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.New(t)
	c := b.Connect(t)
	e := c.Exchange("e", "x-delayed-message", brokertest.ExchangeSpec{Durable: true, Args: amqp.Table{"x-delayed-type": "direct"}})
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	c.Bind(q, "k", e, nil)
	c.ConfirmMode()
	c.SendConfirmed(e, "k", amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("m"), Headers: amqp.Table{"x-delay": int32(1000)}})
	b.Kill()
	b = brokertest.Start(t, b.Dir)
	c = b.Connect(t)
	c.WantBodies(q, "m")
}

// Chapter 7.6: the declaration must name the underlying exchange type.
func TestDelayedTypeMustExist(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	needsPlugin(t, b, "x-delayed-message")
	c := b.Connect(t)
	for _, wrong := range []struct {
		args amqp.Table
		text string
	}{
		{nil, "PRECONDITION_FAILED - Invalid argument, 'x-delayed-type' must be an existing exchange type"},
		{amqp.Table{"x-delayed-type": "nope"}, "PRECONDITION_FAILED - Invalid argument, 'x-delayed-type' must be an existing exchange type"},
		{amqp.Table{"x-delayed-type": "x-delayed-message"}, "PRECONDITION_FAILED - Invalid argument, 'x-delayed-message' can't be used for 'x-delayed-type'"},
	} {
		err := c.NewChannel().ExchangeDeclare(c.Name("e"), "x-delayed-message", true, false, false, false, wrong.args)
		brokertest.WantError(t, err, 406, wrong.text)
	}
}

// Chapter 7.6, x-recent-history: a new binding receives the most recent messages, oldest first.
func TestRecentHistory(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	needsPlugin(t, b, "x-recent-history")
	c := b.Connect(t)
	e := c.Exchange("e", "x-recent-history", brokertest.ExchangeSpec{Args: amqp.Table{"x-recent-history-length": int32(2)}})
	c.SendAll(e, "some.key", "1", "2", "3")
	c.SendMessage(e, "some.key", amqp.Publishing{Body: []byte("untold"), Headers: amqp.Table{"x-recent-history-no-store": true}})
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Bind(q, "", e, nil)
	for _, got := range c.WantBodies(q, "2", "3") {
		if got.Exchange != e || got.RoutingKey != "some.key" {
			t.Errorf("told with exchange %q and key %q", got.Exchange, got.RoutingKey)
		}
	}
	c.Send(e, "k", "4")
	c.WantBodies(q, "4")

	next := c.Exchange("next", "fanout", brokertest.ExchangeSpec{})
	second := c.Queue("second", brokertest.QueueSpec{})
	c.Bind(second, "", next, nil)
	c.Must(c.ExchangeBind(next, "", e, false, nil))
	c.WantBodies(second, "3", "4")

	err := c.NewChannel().ExchangeDeclare(c.Name("wrong"), "x-recent-history", false, false, false, false, amqp.Table{"x-recent-history-length": int32(0)})
	brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - Invalid argument 0, 'x-recent-history-length' must be a positive integer")
}

// LEN-04: a message that a full queue rejects is dead-lettered, and the publisher gets a nack.
func TestRejectedPublishGoesToTheDeadLetterExchange(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q, dlq := withDLQ(c.Chan, amqp.Table{"x-max-length": int32(1), "x-overflow": "reject-publish-dlx"})
	c.ConfirmMode()
	c.SendConfirmed("", q, amqp.Publishing{Body: []byte("kept")})
	refused, err := c.PublishWithDeferredConfirmWithContext(t.Context(), "", q, false, false, amqp.Publishing{Body: []byte("refused")})
	c.Must(err)
	brokertest.Await(t, "answer", refused.Done())
	if refused.Acked() {
		t.Error("a full queue took a message")
	}
	got := buried(c.Chan, dlq)
	wantDeath(t, got, "maxlen", q, 1)
	if string(got.Body) != "refused" {
		t.Errorf("dead letter %q", got.Body)
	}
	c.WantBodies(q, "kept")
}
