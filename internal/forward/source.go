package forward

import (
	"errors"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
)

// ConsumerConfig is what a [Consumer] asks of its broker.
type ConsumerConfig struct {
	Queue     string
	Tag       string // "" is "millrace"
	Prefetch  int    // 0 is DefaultPrefetch
	NoAck     bool
	Exclusive bool
	Arguments amqp.Table
	Transfer  bool // adds amqp.TransferArgument if the broker has the extension
	Paused    bool // nothing is consumed before Resume

	// Backlog is told how many messages are ready in the queue, every few seconds while messages flow and once after that. It may be nil.
	Backlog func(messages int64)
}

// Consumer is a [Source] on an AMQP 0-9-1 connection.
type Consumer struct{}

// Consume takes over a connection, also if it fails, and consumes on its first channel.
func Consume(conn *client.Conn, config ConsumerConfig) (*Consumer, error) {
	return nil, errors.ErrUnsupported
}

// Pause cancels the consumer. Messages on their way still arrive. Any goroutine may call it, and more than once.
func (c *Consumer) Pause() error { return nil }

// Resume undoes Pause.
func (c *Consumer) Resume() error { return nil }

// Receive implements [Source].
func (c *Consumer) Receive(m *Message) error { return nil }

// Ack implements [Source].
func (c *Consumer) Ack(tag uint64) error { return nil }

// Close implements [Source].
func (c *Consumer) Close() {}

// PublisherConfig is how a destination publishes.
type PublisherConfig struct {
	Mandatory bool // a message that reaches no queue counts as refused
	NoConfirm bool // for OnPublish and NoAck
}

// Publish takes over a connection, also if it fails, and returns a destination that publishes on its first channel.
func Publish(conn *client.Conn, feedback Feedback, config PublisherConfig) (Destination, error) {
	return nil, errors.ErrUnsupported
}
