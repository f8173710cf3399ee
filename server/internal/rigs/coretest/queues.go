package coretest

import (
	"fmt"
	"maps"
	"math"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Stream declares a stream.
func (c *Client) Stream(name string, arguments amqp.Table) {
	c.F.Helper()
	all := amqp.Table{"x-queue-type": "stream"}
	maps.Copy(all, arguments)
	c.Queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: all})
}

// ReadStream subscribes on a new connection. A nil offset lets the broker remember the consumer.
func (f *Fixture) ReadStream(name, tag string, offset any) *Client {
	f.Helper()
	c, consumer := f.Client(), queue.Consumer{Tag: tag, Limit: 10_000}
	if offset != nil {
		consumer.Arguments = amqp.Table{"x-stream-offset": offset}
	}
	c.MustConsume(name, consumer)
	return c
}

// Selects returns the arguments for a selector.
func Selects(text string) amqp.Table { return amqp.Table{"x-selector": text} }

// Insisting declares a quorum queue whose dead letters must arrive (DLX-11).
func (c *Client) Insisting(name, exchange string) {
	c.F.Helper()
	c.Queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: amqp.Table{
		"x-queue-type": "quorum", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
		"x-dead-letter-exchange": exchange,
	}})
}

// Reject rejects a delivery without requeueing it.
func (c *Client) Reject(tag queue.Tag) {
	c.F.Helper()
	c.Ch.Settle(0, tag, false, queue.Rejected)
	c.MustFlush()
}

// ByCache returns the arguments of a queue that remembers size deduplication keys.
func ByCache(size int32) amqp.Table {
	return amqp.Table{"x-message-deduplication": true, "x-cache-size": size}
}

// Deduplicating declares a durable queue with the arguments for deduplication.
func (c *Client) Deduplicating(name string, args amqp.Table) {
	c.F.Helper()
	c.Queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: args})
}

// Keyed returns the properties of a persistent message whose id and deduplication header are both key.
func Keyed(key string) amqp.Properties {
	return amqp.Properties{DeliveryMode: amqp.Persistent, MessageID: key, Headers: amqp.Table{"x-deduplication-header": key}}
}

// Empty takes and acks all messages of a queue, and returns their bodies.
func (c *Client) Empty(queueName string) string {
	c.F.Helper()
	bodies := c.Drain(queueName)
	c.Ack(0, true)
	return strings.ReplaceAll(bodies, "+", "")
}

// MoveAll moves all messages of a queue. before, if not nil, is called before each message is routed.
func (c *Client) MoveAll(from string, to broker.Address, before func()) (broker.MoveResult, error) {
	return c.Ch.Move(from, broker.MoveLimits{Most: math.MaxInt}, func(*message.Message) (broker.Address, bool) {
		if before != nil {
			before()
		}
		return to, true
	}, func() error { return nil })
}

// WantMove moves all messages of a queue, and checks the result.
func (c *Client) WantMove(from string, to broker.Address, before func(), result broker.MoveResult) {
	c.F.Helper()
	got, err := c.MoveAll(from, to, before)
	if err != nil || fmt.Sprint(got) != fmt.Sprint(result) {
		c.F.Fatalf("move from %s to %+v: %+v, %v; want %+v", from, to, got, err, result)
	}
}

// DurableWith declares a durable queue with arguments.
func (c *Client) DurableWith(name string, arguments amqp.Table) {
	c.F.Helper()
	c.Queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: arguments})
}

// TakeOne gets the next message of a queue and leaves it unsettled.
func (c *Client) TakeOne(name string) queue.Delivery {
	c.F.Helper()
	if found, err := c.Take(name, c.Ch, false); !found || err != nil {
		c.F.Fatalf("get from %q: found %v, error %v", name, found, err)
	}
	c.Sink.Await(c.F, "a delivery", func() bool { return len(c.Sink.Mu.Deliveries) > 0 })
	d := c.Sink.Take()[0]
	c.Outlet.Sent(1, int64(d.Size))
	return d
}

// GiveBack gets the next message of a queue once for each outcome.
func (c *Client) GiveBack(name string, outcomes ...queue.Outcome) {
	c.F.Helper()
	for _, o := range outcomes {
		c.Ch.Settle(0, c.TakeOne(name).Tag, false, o)
		c.MustFlush()
	}
}

// MoveTo moves all messages from one queue to another.
func (c *Client) MoveTo(from, to string) {
	c.F.Helper()
	_, err := c.MoveAll(from, broker.Address{Queue: to}, nil)
	c.F.Succeeds(err)
}
