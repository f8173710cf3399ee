package e2e_test

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// CONF-08: a lone publisher does not wait for other publishers. The test uses the fastest of many tries, because the
// machine may be busy.
func TestLonePublishIsConfirmedSoon(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t) // other brokers batch for longer
	c := brokertest.New(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	c.ConfirmMode()
	best := time.Hour
	for range 100 {
		start := time.Now()
		c.SendConfirmed("", q, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("lone")})
		best = min(best, time.Since(start))
	}
	if best > 10*time.Millisecond {
		t.Errorf("the quickest of 100 lone publishes was confirmed after %v", best)
	}
}

// FLOW-01: TCP backpressure slows a publisher that is faster than the broker. The publisher gets no notification and
// loses no messages.
func TestFastPublisherIsHeldUpWithoutAWord(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	flow, blocked := c.NotifyFlow(make(chan bool, 1)), c.Conn.NotifyBlocked(make(chan amqp.Blocking, 1))
	const messages = 2000
	body := make([]byte, 16<<10)
	for range messages {
		c.SendMessage("", q, amqp.Publishing{Body: body})
	}
	c.WantReady(q, messages)
	if len(flow)+len(blocked) > 0 {
		t.Error("the publisher was told to wait")
	}
}
