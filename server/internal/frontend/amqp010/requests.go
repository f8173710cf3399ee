package amqp010

import (
	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The protocol cannot tell a client that one subscription has ended, or that a message was taken away. So the session ends.

// sessionOn returns the session on a channel, or nil. Any goroutine may call it.
func (c *conn) sessionOn(channel uint16) *session {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.sessions[channel]
}

// endSoon has the reader end the session. Any goroutine may call it, with any lock held. Only the first reason counts.
func (s *session) endSoon(why error) {
	if s.endRequested.Swap(true) {
		return
	}
	s.conn.Request(func() error {
		if s.ended {
			return nil
		}
		return s.fail(why)
	})
}

// CloseSession implements [broker.Sink].
func (c *conn) CloseSession(closed *queue.Session, why *refusal.Error) {
	if s := c.sessionOn(closed.Number); s != nil && s.Session.Session == closed {
		s.endSoon(why)
	}
}

// TakenBack implements [broker.Creditor].
func (c *conn) TakenBack(of *queue.Consumer, _ queue.Tag) {
	subscriptionOf(of).session.endSoon(wire.Errorf(wire.PreconditionFailed,
		"a message of queue '%s' was not accepted within the consumer timeout", of.QueueName()))
}

// Cancel implements [broker.Sink]. The channel and the destination may have been reused, so the reader asks whether the consumer has ended.
func (c *conn) Cancel(channel uint16, destination string) {
	c.Request(func() error {
		s := c.session(channel)
		if s == nil {
			return nil
		}
		u := s.subscriptions[destination]
		switch {
		case u == nil || u.expected || !c.Client.Ended(u.consumer):
			return nil
		case c.Client.Deleted(u.queue):
			return s.fail(wire.Errorf(wire.ResourceDeleted, "queue '%s' in vhost '%s' was deleted", u.consumer.QueueName(), c.Client.VHost().Name))
		}
		return s.fail(wire.Errorf(wire.IllegalState, "the broker has cancelled the subscription to queue '%s'", u.consumer.QueueName()))
	})
}
