package amqp010

import (
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Estimates of what a connection takes from its virtual host's max-client-memory.
const (
	connBytes         = 36 << 10 // two goroutines, and buffers up to the size from which they are counted by themselves
	sessionBytes      = 4 << 10
	transactionBytes  = 8 << 10 // what a session keeps between transactions
	subscriptionBytes = 1 << 10
	// ledgerStep is the step in which a session's ledgers are counted.
	ledgerStep = 2 << 10
)

func subscriptionMemory(c *queue.Consumer) int {
	s := policy.ConsumerSelector(c.Arguments)
	return subscriptionBytes + frontend.TableMemory(c.Arguments) + frontend.SearchMemory(c.Browses, s != nil) + int(s.Size())
}

// reservePending keeps memory reserved for large messages while they arrive. Their size is not known in advance, so the reservation
// grows with them. Earlier transfers are completed while it waits for memory.
func (c *conn) reservePending() error {
	switch pending := c.assembler.Pending(); {
	case pending > max(c.reserved, frontend.LargeMessage):
		bytes, err := c.ReserveMessage(pending-c.reserved, c.flush)
		if err != nil {
			return err
		}
		c.reserved += bytes
	case c.reserved > 0 && pending <= frontend.LargeMessage:
		if err := c.flush(); err != nil { // the reservation covers the copy in the batch too
			return err
		}
		c.Client.Memory.Release(c.reserved)
		c.reserved = 0
	}
	return nil
}
