package amqp091

import (
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Estimates of what a connection takes from its virtual host's max-client-memory. TestMemoryEstimates compares them with the heap.
const (
	connBytes        = 32 << 10 // two goroutines, and buffers up to the size from which they are counted by themselves
	channelBytes     = 3 << 10  // with its first deliveries and confirms
	transactionBytes = 8 << 10  // what a channel keeps between transactions
	consumerBytes    = 512
)

func consumerMemory(c *queue.Consumer) int {
	s := policy.ConsumerSelector(c.Arguments)
	observes := c.Arguments["x-replay-from"] != nil || c.Arguments["x-browse"] != nil
	search := frontend.SearchMemory(observes, c.Arguments["x-stream-filter"] != nil || s != nil)
	return consumerBytes + len(c.Tag) + frontend.TableMemory(c.Arguments) + search + int(s.Size())
}

// reserveBody reserves memory for a large body. Earlier messages are confirmed while it waits.
func (ch *channel) reserveBody() error {
	bytes, err := ch.conn.ReserveMessage(int(ch.content.missing), ch.conn.flushStaged)
	if err != nil {
		return err
	}
	ch.reserved += frontend.Reservation(bytes)
	if ch.content.reserved = bytes; ch.closing { // during the wait
		ch.endContent()
	}
	return nil
}

// endContent prepares the channel for its next message.
func (ch *channel) endContent() {
	if ch.content.reserved > 0 {
		ch.conn.Unreserve(&ch.reserved, ch.content.reserved)
		ch.content.reserved = 0
	}
	ch.content.reset()
}

// A client may start a message or publish in a transaction on every channel, and never finish. The bytes it has
// actually sent stay in memory, so they are counted here and limited per connection.

// hold updates the count of bytes that the channel holds. It returns an error if the connection is over its limit.
func (c *conn) hold(ch *channel) error {
	now, memory := 0, 0
	if c.channels[ch.Number] == ch && !ch.closing {
		now = ch.content.size() + ch.Uncommitted() + len(ch.returns)
		memory = ch.content.memory() + ch.Uncommitted()*5/4 + cap(ch.returns) // a growing slice has a quarter to spare
	}
	c.held += now - ch.held
	c.heldMemory += memory - ch.heldMemory
	ch.held, ch.heldMemory = now, memory
	if c.held <= c.cfg.MaxHeld || now == 0 {
		return nil
	}
	return amqp.Errorf(amqp.ResourceError, amqp.BasicPublishID,
		"incomplete messages and uncommitted transactions use %d bytes; the limit per connection is %d",
		c.held, c.cfg.MaxHeld)
}

// releaseHeld resets the count of a channel that no longer holds anything.
func (c *conn) releaseHeld(ch *channel) {
	c.held -= ch.held
	c.heldMemory -= ch.heldMemory
	ch.held, ch.heldMemory = 0, 0
}
