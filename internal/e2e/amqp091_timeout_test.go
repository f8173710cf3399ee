package e2e_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

const timeoutText = "PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value used: 300 ms. " +
	"This timeout value can be configured, see consumers doc guide to learn more"

// CONS-12: RabbitMQ checks only once a minute, and 3.10 has no per-queue timeout.
func TestConsumerThatSettlesTooLate(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	for name, test := range map[string]struct {
		flags []string
		args  amqp.Table
	}{
		"flag":  {[]string{"--consumer-timeout", "300ms"}, nil},
		"queue": {nil, amqp.Table{"x-consumer-timeout": int32(300)}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := brokertest.New(t, test.flags...)
			c := b.Connect(t)
			q := c.Queue("q", brokertest.QueueSpec{Args: test.args})
			c.SendAll("", q, "1", "2")
			other := c.NewChannel()
			c.NewConsumer(q, brokertest.ConsumerSpec{}).WantBodies("1", "2")
			c.WantClosed(406, timeoutText)
			for _, message := range other.WantBodies(q, "1", "2") { // the connection stays open
				if !message.Redelivered {
					t.Errorf("%s is not marked as redelivered", message.Body)
				}
				other.Must(message.Ack(false))
			}
		})
	}
}

// CONS-12, chapter 26: on a quorum queue, only the consumer is cancelled.
func TestConsumerOfAQuorumQueueThatSettlesTooLate(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := declareQuorum(c.Chan, "q", amqp.Table{"x-consumer-timeout": int32(300)})
	cancels := c.NotifyCancel(make(chan string, 1))
	c.Send("", q, "m")
	late := c.NewConsumer(q, brokertest.ConsumerSpec{Tag: "late"})
	held := late.WantBodies("m")[0]
	if cancelled := brokertest.Await(t, "basic.cancel", cancels); cancelled.Value != "late" {
		t.Errorf("%q is cancelled", cancelled.Value)
	}
	again := c.WantBodies(q, "m")[0]
	if !again.Redelivered || count(again, "x-acquired-count") != 1 || again.Headers["x-delivery-count"] != nil {
		t.Errorf("%+v", again)
	}
	c.Must(held.Ack(false)) // too late, so it has no effect
	c.Must(again.Reject(true))
	c.WantBodies(q, "m")
}

// QQ-07
func TestDelayedRetry(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	b := brokertest.New(t)
	c := b.Connect(t)
	q := declareQuorum(c.Chan, "q", amqp.Table{"x-delayed-retry-type": "failed", "x-delayed-retry-min": int32(3_600_000)})
	soon := declareQuorum(c.Chan, "soon", amqp.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": int32(50), "x-delayed-retry-max": int32(60)})
	for _, name := range []string{q, soon} {
		c.Send("", name, "m")
		c.Must(c.WantBodies(name, "m")[0].Reject(true))
	}
	if n := c.Ready(q); n != 0 {
		t.Errorf("%d messages are ready at once", n)
	}
	c.WantBodies(soon, "m")
	c.Disconnect()
	b = b.Restart(t)
	c = b.Connect(t)
	if n := c.Ready(q); n != 0 {
		t.Errorf("%d messages are ready after a restart, before their delay has passed", n)
	}
	b.Operate(t, "queue", "release", q, "--all")
	c.WantBodies(q, "m")
}
