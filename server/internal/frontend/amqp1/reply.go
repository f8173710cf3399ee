package amqp1

import (
	"math"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A direct reply is in no queue. It is dropped unless its requester has credit and an open window (A1-DYN-04).

var _ broker.Replier = (*conn)(nil)

// consumeReplies makes the link receive direct replies, and gives source their address.
func (l *link) consumeReplies(source *wire.Source) error {
	s := l.session
	return s.Replies.AddConsumer(&queue.Consumer{Tag: l.tag(), NoAck: l.settleMode == wire.Settled}, func(name string) {
		source.Address = node.QueueAddress(name)
		l.address = source.Address
		s.conn.mu.Lock()
		defer s.conn.mu.Unlock()
		if s.replies == nil {
			s.replies = make(map[string]*link)
		}
		s.replies[l.tag()] = l
	})
}

func (l *link) stopReplies() {
	s := l.session
	s.Replies.Cancel(l.tag())
	s.conn.mu.Lock()
	delete(s.replies, l.tag())
	s.conn.mu.Unlock()
	s.sendReplies(math.MaxUint64) // none may follow the detach
}

// heldReply is a reply that waits for the confirm of the publish numbered after.
type heldReply struct {
	after uint64
	send  func(*output)
}

// replyGap separates a held reply from the disposition that it waited for. Go clients handle the two in different goroutines, so the order
// on the wire is not enough: without the gap, RabbitMQ's client lost four replies in five.
const replyGap = 2 * time.Millisecond

// scheduleRepliesLocked is called when the publishes up to seq have their dispositions. The caller holds s.confirms.mu.
func (s *session) scheduleRepliesLocked(seq uint64) {
	if held := s.confirms.mu.replies; len(held) > 0 && held[0].after <= seq {
		time.AfterFunc(replyGap, func() { s.sendReplies(seq) })
	}
}

// sendReplies sends the replies that waited for confirms up to seq.
func (s *session) sendReplies(seq uint64) {
	s.confirms.mu.Lock()
	defer s.confirms.mu.Unlock()
	held, n := &s.confirms.mu.replies, 0
	for ; n < len(*held) && (*held)[n].after <= seq; n++ {
		s.conn.Out.AddCall((*held)[n].send)
	}
	*held = slices.Delete(*held, 0, n)
}

// Content implements [broker.Replier]. It returns nil for a message that cannot be converted.
func (c *conn) Content(_ uint16, p *message.Message) []byte {
	var converter message.AMQP1
	whole := p.Clone()
	head, body, tail, err := converter.Encode(nil, whole.Keys, whole.Header.Raw, whole.Body[0], whole.Flags, &message.Delivered{First: true, Time: p.Time})
	if err != nil {
		return nil
	}
	return append(append(head, body...), tail...)
}

// Reply implements [broker.Replier]. A reply waits for the dispositions of the session's earlier publishes. A request is delivered before
// its sync, so the reply is often first; RabbitMQ's Go client drops a reply that precedes the outcome of its request.
func (c *conn) Reply(channel uint16, tag string, _ queue.Tag, _ amqp.Keys, content []byte) {
	c.mu.Lock()
	s := c.mu.sessions[channel]
	l := s.replies[tag]
	c.mu.Unlock()
	if content == nil || !c.admitUnqueued(len(content)) {
		return
	}
	send := func(out *output) {
		c.unqueued.Add(-int64(len(content)))
		if l.credit() > 0 && s.sending.room() > 0 && !l.tooLarge(len(content)) {
			s.sendUnqueued(out, l, content)
		}
	}
	f := &s.confirms
	f.mu.Lock()
	defer f.mu.Unlock()
	switch waiting, held := f.mu.waiting, f.mu.replies; {
	case len(waiting) > 0:
		last := waiting[len(waiting)-1]
		f.mu.replies = append(held, heldReply{last.seq + uint64(last.n) - 1, send})
	case len(held) > 0: // replies keep their order
		f.mu.replies = append(held, heldReply{held[len(held)-1].after, send})
	default:
		c.Out.AddCall(send)
	}
}

// admitUnqueued counts a message for the outbox that is in no queue. It returns false if the client has left too many unread.
func (c *conn) admitUnqueued(size int) bool {
	if c.unqueued.Load() > maxUnqueued || c.Out.Full() {
		return false
	}
	c.unqueued.Add(int64(size))
	return true
}

// maxUnqueued bounds the bytes of direct replies and management responses in the outbox.
const maxUnqueued = 4 << 20

// Return implements [broker.Replier]. No message is returned: its outcome is released instead.
func (c *conn) Return([]byte) {}
