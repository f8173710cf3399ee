package amqp091

import (
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Estimates of what a connection takes from its virtual host's max-client-memory. TestMemoryEstimates compares them with the heap.
const (
	connBytes        = 32 << 10 // two goroutines, and buffers up to the size from which they are counted by themselves
	channelBytes     = 3 << 10  // with its first deliveries and confirms
	transactionBytes = 8 << 10  // what a channel keeps between transactions
	consumerBytes    = 512
	observerBytes    = 160 << 10 // what a consumer that replays or browses has found ahead
	filterBytes      = 32 << 10  // the same for a consumer that has a stream filter or a selector
)

// readerStep is the step in which the reader's buffers are counted.
const readerStep = 8 << 10

func consumerMemory(c *queue.Consumer) int {
	bytes := consumerBytes + len(c.Tag) + tableMemory(c.Arguments)
	s := policy.ConsumerSelector(c.Arguments)
	switch {
	case c.Arguments["x-replay-from"] != nil || c.Arguments["x-browse"] != nil:
		bytes += observerBytes
	case c.Arguments["x-stream-filter"] != nil || s != nil:
		bytes += filterBytes
	}
	return bytes + int(s.Size())
}

// reserveMemory takes memory for something that lasts until the channel closes, or until releaseMemory.
func (ch *channel) reserveMemory(bytes int) error {
	err := ch.conn.Client.Reserve(bytes)
	if err == nil {
		ch.reserved += bytes
	}
	return err
}

func (ch *channel) releaseMemory(bytes int) {
	ch.conn.Client.Release(bytes)
	ch.reserved -= bytes
}

// reserveBody reserves memory for a large body. Earlier messages are confirmed while it waits.
func (ch *channel) reserveBody() error {
	bytes, err := ch.conn.ReserveMessage(int(ch.content.missing), ch.conn.flushStaged)
	if err != nil {
		return err
	}
	ch.reserved += bytes
	if ch.content.reserved = bytes; ch.closing { // during the wait
		ch.endContent()
	}
	return nil
}

// endContent prepares the channel for its next message.
func (ch *channel) endContent() {
	if ch.content.reserved > 0 {
		ch.releaseMemory(ch.content.reserved)
		ch.content.reserved = 0
	}
	ch.content.reset()
}

// recount counts the reader's buffers after it has handled its input. While the virtual host is short of memory, the reader keeps only
// the buffers that hold something.
func (c *conn) recount() {
	if c.state != running || c.readerMemory() == c.counted {
		return
	}
	if !c.Client.HasSpareMemory() {
		c.in.Shrink()
		c.Client.FreeBatch()
	}
	c.Client.Recount(&c.counted, c.readerMemory())
}

func (c *conn) readerMemory() int {
	return (c.in.Size() + c.Client.BatchMemory() + c.heldMemory) &^ (readerStep - 1)
}

// tableMemory estimates the memory of a decoded field table.
func tableMemory(t amqp.Table) int { return int(router.TableFootprint(t).Heap) }
