package brokertest

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// ConsumerSpec holds the options of basic.consume.
type ConsumerSpec struct {
	Tag              string
	NoAck, Exclusive bool
	Args             amqp.Table
}

// Consumer is a basic.consume that a test reads message by message.
type Consumer struct {
	T          testing.TB
	Deliveries <-chan amqp.Delivery
}

// NewConsumer starts a consumer on a queue.
func (c *Chan) NewConsumer(queue string, spec ConsumerSpec) *Consumer {
	c.T.Helper()
	deliveries, err := c.Consume(queue, spec.Tag, spec.NoAck, spec.Exclusive, false, false, spec.Args)
	checkf(c.T, err, "basic.consume %q", queue)
	return &Consumer{T: c.T, Deliveries: deliveries}
}

// Next waits for the next delivery.
func (c *Consumer) Next() amqp.Delivery {
	c.T.Helper()
	event := Await(c.T, "delivery", c.Deliveries)
	if event.closed {
		c.T.Fatal("the consumer ended before its next delivery")
	}
	return event.Value
}

// WantBodies receives len(want) deliveries and checks their bodies.
func (c *Consumer) WantBodies(want ...string) []amqp.Delivery {
	c.T.Helper()
	var got []amqp.Delivery
	for i, text := range want {
		message := c.Next()
		if string(message.Body) != text {
			c.T.Fatalf("delivery %d is %q, want %q", i, message.Body, text)
		}
		got = append(got, message)
	}
	return got
}

// WantNothing checks that no delivery is pending. The caller must first wait for an event that would follow such a
// delivery.
func (c *Consumer) WantNothing() {
	c.T.Helper()
	select {
	case message, ok := <-c.Deliveries:
		if ok {
			c.T.Fatalf("unexpected delivery %q", message.Body)
		}
		c.T.Fatal("the consumer ended")
	default:
	}
}

// WantEnded waits until the client library closes the consumer.
func (c *Consumer) WantEnded() {
	c.T.Helper()
	if event := Await(c.T, "end of the consumer", c.Deliveries); !event.closed {
		c.T.Fatalf("got delivery %q, want the end of the consumer", event.Value.Body)
	}
}
