package e2e_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func sendPriority(c *brokertest.Chan, queue, body string, priority uint8) {
	c.T.Helper()
	c.SendMessage("", queue, amqp.Publishing{Body: []byte(body), Priority: priority, DeliveryMode: amqp.Persistent})
}

// PRIO-01, PRIO-02
func TestHigherPrioritiesAreDeliveredFirst(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-priority": int32(5)}})
	for i, priority := range []uint8{0, 5, 3, 200, 0, 3} {
		sendPriority(c.Chan, q, string(rune('a'+i)), priority)
	}
	c.WantReady(q, 6)
	held := c.WantBodies(q, "b", "d", "c", "f", "a", "e")
	for i, priority := range []uint8{5, 200, 3, 3, 0, 0} {
		if held[i].Priority != priority {
			t.Errorf("%s is delivered with priority %d, want %d", held[i].Body, held[i].Priority, priority)
		}
	}
	c.Must(held[3].Reject(true)) // f
	c.Must(held[2].Reject(true)) // c
	c.Must(held[0].Nack(false, true))
	sendPriority(c.Chan, q, "g", 3)
	c.WantReady(q, 4)
	for i, message := range c.WantBodies(q, "b", "c", "f", "g") {
		if message.Redelivered != (i < 3) {
			t.Errorf("%s: redelivered is %v", message.Body, message.Redelivered)
		}
	}
}

// LEN-02: the message that would be delivered next is dropped.
func TestFullPriorityQueueDropsItsHighest(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Args: amqp.Table{"x-max-priority": int32(5), "x-max-length": int32(2)}})
	sendPriority(c.Chan, q, "three", 3)
	sendPriority(c.Chan, q, "zero", 0)
	sendPriority(c.Chan, q, "two", 2)
	c.WantReady(q, 2)
	c.WantBodies(q, "two", "zero")
}

// PRIO-01: purge, counts and a consumer with a prefetch.
func TestConsumerOfAPriorityQueue(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Args: amqp.Table{"x-max-priority": int32(9)}})
	sendPriority(c.Chan, q, "gone", 1)
	sendPriority(c.Chan, q, "gone too", 8)
	c.WantReady(q, 2)
	if n, err := c.QueuePurge(q, false); n != 2 || err != nil {
		t.Fatalf("purged %d, %v", n, err)
	}
	c.Prefetch(1)
	consumer := c.NewConsumer(q, brokertest.ConsumerSpec{})
	sendPriority(c.Chan, q, "low", 0)
	first := consumer.WantBodies("low")[0]
	sendPriority(c.Chan, q, "middle", 4)
	sendPriority(c.Chan, q, "high", 9)
	c.WantReady(q, 2)
	c.Must(first.Ack(false))
	c.Must(consumer.WantBodies("high")[0].Ack(false))
	c.Must(consumer.WantBodies("middle")[0].Ack(false))
}

// DUR-01, PRIO-01: priorities survive a crash and a clean stop.
func TestPrioritiesSurviveARestart(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	for _, clean := range []bool{true, false} {
		b := brokertest.New(t)
		c := b.Connect(t)
		c.ConfirmMode()
		q := c.Queue("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-priority": int32(9)}})
		for i, priority := range []uint8{0, 9, 4, 0} {
			c.SendConfirmed("", q, amqp.Publishing{Body: []byte{'a' + byte(i)}, Priority: priority, DeliveryMode: amqp.Persistent})
		}
		c.WantBodies(q, "b")
		if clean {
			c.Disconnect()
			b = b.Restart(t)
		} else {
			b.Kill()
			b = brokertest.Start(t, b.Dir)
		}
		c = b.Connect(t)
		for i, message := range c.WantBodies(q, "b", "c", "a", "d") {
			if i == 0 && !message.Redelivered || clean && i > 0 && message.Redelivered {
				t.Errorf("clean stop %v: %s redelivered %v", clean, message.Body, message.Redelivered)
			}
		}
	}
}
