package e2e_test

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// CONF-01 to CONF-03
func TestEveryPublishIsConfirmedOnce(t *testing.T) {
	t.Parallel()
	const messages = 2000
	c := brokertest.Shared(t).Connect(t)
	durable := c.Queue("durable", brokertest.QueueSpec{Durable: true})
	transient := c.Queue("transient", brokertest.QueueSpec{})
	c.ConfirmMode()
	if err := c.Confirm(false); err != nil {
		t.Fatalf("confirm.select again: %v", err)
	}
	confirms := c.NotifyPublish(make(chan amqp.Confirmation, messages))
	for i := range messages {
		message := amqp.Publishing{DeliveryMode: uint8(i%2 + 1), Body: fmt.Append(nil, i)}
		c.SendMessage("", []string{durable, transient, "nowhere"}[i%3], message)
	}
	for i := range messages {
		confirm := brokertest.Await(t, "confirm", confirms).Value
		if confirm.DeliveryTag != uint64(i+1) || !confirm.Ack {
			t.Fatalf("confirm %d is %+v", i+1, confirm)
		}
	}
	c.WantReady(durable, (messages+2)/3)
	c.WantReady(transient, (messages+1)/3)
}

// CONF-04, PUB-04, PUB-05
func TestUnroutableMandatoryPublishIsReturnedThenConfirmed(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	e, q := c.Exchange("e", "direct", brokertest.ExchangeSpec{}), c.Queue("q", brokertest.QueueSpec{})
	c.Bind(q, "key", e, nil)
	c.ConfirmMode()
	returns := c.NotifyReturn(make(chan amqp.Return, 1))
	publish := func(key string) {
		t.Helper()
		message := amqp.Publishing{
			ContentType: "text/plain", MessageId: "id", Headers: amqp.Table{"k": "v"}, Body: []byte("body"),
		}
		confirmation, err := c.PublishWithDeferredConfirm(e, key, true, false, message)
		check(t, err)
		c.WantConfirmed(confirmation)
	}
	publish("key")
	if len(returns) != 0 {
		t.Fatal("a routed message was returned")
	}
	publish("nowhere")
	if len(returns) != 1 {
		t.Fatal("confirmed before it was returned")
	}
	got := <-returns
	if got.ReplyCode != 312 || got.ReplyText != "NO_ROUTE" || got.Exchange != e || got.RoutingKey != "nowhere" {
		t.Errorf("basic.return %d %q for %q %q", got.ReplyCode, got.ReplyText, got.Exchange, got.RoutingKey)
	}
	if string(got.Body) != "body" || got.ContentType != "text/plain" || got.MessageId != "id" || got.Headers["k"] != "v" {
		t.Errorf("the returned message is %+v", got)
	}
}

// PUB-04: without confirms, and without the mandatory flag.
func TestUnroutablePublishWithoutConfirms(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	returns := c.NotifyReturn(make(chan amqp.Return, 2))
	for _, mandatory := range []bool{false, true} {
		check(t, c.Publish("", c.Name("nowhere"), mandatory, false, amqp.Publishing{}))
	}
	brokertest.Await(t, "basic.return", returns)
	c.Queue("q", brokertest.QueueSpec{}) // a round trip, so both publishes have been processed
	if len(returns) != 0 {
		t.Error("a message without mandatory was returned")
	}
}

// PUB-01, ERR-05: methods sent before the failing publish take effect.
func TestPublishToAMissingExchangeClosesTheChannel(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	failing := c.NewChannel()
	failing.ConfirmMode()
	failing.Send("", q, "before")
	failing.Send("nox", "key", "lost")
	failing.WantClosed(404, "NOT_FOUND - no exchange 'nox' in vhost '/'")
	c.WantBodies(q, "before")
}

// PUB-03, PUB-06, PUB-07
func TestPublishRefusals(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	t.Run("immediate", func(t *testing.T) {
		c := b.Connect(t)
		check(t, c.Publish("", "key", false, true, amqp.Publishing{}))
		c.WantConnectionClosed(540, "NOT_IMPLEMENTED - immediate=true")
	})
	t.Run("another user's id", func(t *testing.T) {
		c := b.Connect(t)
		c.SendMessage("", "key", amqp.Publishing{UserId: "other"})
		c.WantClosed(406,
			"PRECONDITION_FAILED - user_id property set to 'other' but authenticated user was 'guest'")
	})
	for expiration, reason := range map[string]string{
		"abc": "no_integer", "-1": "{value_negative,-1}", "1.5": `{leftover_string,".5"}`,
	} {
		t.Run("expiration "+expiration, func(t *testing.T) {
			c := b.Connect(t)
			c.SendMessage("", "key", amqp.Publishing{Expiration: expiration})
			c.WantClosed(406, "PRECONDITION_FAILED - invalid expiration '"+expiration+"': "+reason)
		})
	}
}

// CONF-01
func TestConfirmAndTransactionsExcludeEachOther(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	confirming, transacted := c.NewChannel(), c.NewChannel()
	confirming.ConfirmMode()
	brokertest.WantError(t, confirming.Tx(), 406, "PRECONDITION_FAILED - cannot switch from confirm to tx mode")
	check(t, transacted.Tx())
	brokertest.WantError(t, transacted.Confirm(false), 406, "PRECONDITION_FAILED - cannot switch from tx to confirm mode")
	brokertest.WantError(t, c.TxCommit(), 406, "PRECONDITION_FAILED - channel is not transactional")
}

// 12: tx
func TestTransactionTakesEffectAtCommit(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	c := b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Send("", q, "consumed in the transaction")
	tx := c.NewChannel()
	check(t, tx.Tx())
	held := tx.WantBodies(q, "consumed in the transaction")[0]
	tx.Send("", q, "rolled back")
	check(t, tx.TxRollback())
	tx.Send("", q, "published in the transaction")
	check(t, held.Ack(false))
	if n := tx.Ready(q); n != 0 {
		t.Errorf("%d messages before the commit", n)
	}
	check(t, tx.TxCommit())
	if err := tx.Close(); err != nil { // closing would requeue any unacked messages
		t.Fatal(err)
	}
	c.WantBodies(q, "published in the transaction")
	c.WantReady(q, 0)
}
