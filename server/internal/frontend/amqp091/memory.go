package amqp091

import (
	"github.com/millrace-mq/millrace/internal/policy"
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
