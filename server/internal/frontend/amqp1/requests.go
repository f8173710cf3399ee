package amqp1

import (
	"strconv"

	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A connection has at most one request for each link, session, transaction or delivery.

// gone detaches the link because its node has gone. Any goroutine may call it.
func (l *link) gone(why *wire.Error) { l.session.conn.Request(func() error { return l.fail(why) }) }

var _ broker.Revoker = (*conn)(nil)

// Cancel implements [broker.Sink].
func (c *conn) Cancel(channel uint16, tag string) {
	c.endConsumer(channel, tag, func(k *consumer) *wire.Error {
		if c.Client.Deleted(k.queue) { // A1-LINK-14
			return wire.Errorf(wire.ResourceDeleted, "queue '%s' in vhost '%s' was deleted", k.source.Queue, c.Client.VHost().Name)
		}
		return wire.Errorf(wire.DetachForced, "the broker has cancelled the consumer of queue '%s'", k.source.Queue)
	})
}

// Revoke implements [broker.Revoker].
func (c *conn) Revoke(channel uint16, tag string) bool {
	c.endConsumer(channel, tag, func(k *consumer) *wire.Error { // A1-ERR-19. A subscriber may have lost its topic, not its queue.
		return wire.Errorf(wire.DetachForced, "read access to '%s' in vhost '%s' was withdrawn from user '%s'",
			k.source.Terminus.Address, c.Client.VHost().Name, c.Client.User().Name)
	})
	return true
}

// endConsumer detaches the link of a consumer that the broker has ended. The handle may have been reused, so it asks whether it has.
func (c *conn) endConsumer(channel uint16, tag string, why func(*consumer) *wire.Error) {
	handle, _ := strconv.ParseUint(tag, 10, 32)
	c.Request(func() error {
		s := c.mu.sessions[channel]
		if s == nil {
			return nil
		}
		if l := s.links[uint32(handle)]; l != nil && l.consumer != nil && l.consumer.Consumer != nil && c.Client.Ended(l.consumer.Consumer) {
			return l.fail(why(l.consumer))
		}
		return nil
	})
}

// CloseSession implements [broker.Sink].
func (c *conn) CloseSession(closed *queue.Session, why *refusal.Error) {
	c.Request(func() error {
		if s := c.mu.sessions[closed.Number]; s != nil && !s.ended && s.Session.Session == closed {
			return s.fail(node.Condition(why))
		}
		return nil
	})
}

// TakenBack implements [broker.Creditor]. The client is told that the delivery was released (A1-OUT-20).
func (c *conn) TakenBack(of *queue.Consumer, tag queue.Tag) {
	l := linkOf(of)
	l.consumer.timedOut.Store(uint64(tag))
	c.Out.AddCall(func(out *output) {
		s := l.session
		switch id, sent := s.sending.ids.idOf(tag); {
		case l.stopped.Load(), sent && l.settleMode == wire.Settled:
		case sent:
			out.Buf = wire.AppendFrame(out.Buf, s.channel, &wire.Disposition{Role: wire.Sender, First: id, State: wire.State{Code: wire.CodeReleased}})
		case s.dropWaiting(out, func(w *waiting) bool { return w.tag == tag }) > 0:
			l.skip()
			c.Client.SettleNow(s.Session, []queue.Tag{tag}, queue.Untouched) // the client cannot
		}
	})
}
