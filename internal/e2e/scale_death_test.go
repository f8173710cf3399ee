package e2e_test

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// Messages that die or fall due together need no per-message memory: a
// container that can hold a backlog must also survive its expiry.
func TestScaleOfMessagesThatDieTogether(t *testing.T) {
	n := 60_000
	if *scaleFull {
		n = 1_000_000
	}
	o := newOperator(t)
	brokertest.NeedsProcess(t)
	s := &scale{t: t, broker: o.broker}
	c := o.broker.Connect(t)
	const dlq = "dlq of many"
	c.Declare(dlq, brokertest.QueueSpec{Durable: true})
	letters := amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dlq}
	cut := c.Queue("cut", brokertest.QueueSpec{Durable: true, Args: letters})
	wait := time.Duration(n) * 150 * time.Microsecond
	letters["x-message-ttl"] = wait.Milliseconds()
	c.Declare("expires", brokertest.QueueSpec{Durable: true, Args: letters})
	held := c.Exchange("held", "x-delayed-message", brokertest.ExchangeSpec{Durable: true, Args: amqp.Table{"x-delayed-type": "fanout"}})
	c.Bind(dlq, "", held, nil)

	publish := func(exchange, key string, headers amqp.Table) {
		for range n {
			c.Must(c.Publish(exchange, key, false, false, amqp.Publishing{
				Body: []byte("0123456789"), DeliveryMode: amqp.Persistent, Headers: headers,
			}))
		}
	}
	publish("", cut, nil)
	publish("", "expires", nil)
	publish(held, "", amqp.Table{"x-delay": wait.Milliseconds()})
	filled := s.memory()
	o.set("short", `{"max-length":10}`)
	c.WantReady(cut, 10)

	peak := filled.anon
	brokertest.EventuallyWithin(t, 10*time.Minute, "all dead letters", func() bool {
		peak = max(peak, s.memory().anon)
		return c.Ready(dlq) >= 3*n-10
	})
	t.Logf("%d messages died or were due at once: %v, and %v at the most while they were carried", 3*n-10, filled, peak)
	if grown := peak - filled.anon; grown > 20 && !brokertest.RaceEnabled {
		t.Errorf("%v more than before they died", grown)
	}
}
