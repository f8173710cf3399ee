package amqp1

import (
	"strconv"
	"sync"
	"sync/atomic"

	wire "github.com/millrace-mq/millrace/internal/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
)

// requests holds the work that other goroutines leave to the reader, because it owns the sessions and links. There is at most one for
// each link, session, transaction or delivery, which bounds the list. A request must allow for its link or session having ended.
type requests struct {
	any  atomic.Bool
	mu   sync.Mutex
	list []func() error
}

// request has the reader call do. Any goroutine may call it, with any lock held.
func (c *conn) request(do func() error) {
	r := &c.requests
	r.mu.Lock()
	r.list = append(r.list, do)
	first := !r.any.Swap(true)
	r.mu.Unlock()
	if first {
		c.Wake()
	}
}

func (c *conn) handleRequests() error {
	r := &c.requests
	if !r.any.Load() {
		return nil
	}
	r.mu.Lock()
	list := r.list
	r.list = nil
	r.any.Store(false)
	r.mu.Unlock()
	for _, do := range list {
		if err := do(); err != nil {
			return err
		}
	}
	return nil
}

// gone detaches the link because its node has gone. Any goroutine may call it.
func (l *link) gone(why *wire.Error) { l.session.conn.request(func() error { return l.fail(why) }) }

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
	c.request(func() error {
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
	c.request(func() error {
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
	c.out.AddCall(func(out *output) {
		s := l.session
		switch id, sent := s.sending.ids.idOf(tag); {
		case l.stopped.Load():
		case sent:
			out.Buf = wire.AppendFrame(out.Buf, s.channel, &wire.Disposition{Role: wire.Sender, First: id, State: wire.State{Code: wire.CodeReleased}})
		case s.dropWaiting(out, func(w *waiting) bool { return w.tag == tag }) > 0:
			l.skip()
		}
	})
}
