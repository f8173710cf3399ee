package amqp1

import (
	wire "github.com/millrace-mq/millrace/internal/amqp1"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A direct reply is in no queue. It is dropped unless its requester has credit and an open window (A1-DYN-04).

var _ broker.Replier = (*conn)(nil)

// consumeReplies makes the link receive the session's direct replies, and gives source their address.
func (l *link) consumeReplies(source *wire.Source) error {
	s := l.session
	return s.ConsumeReplies(&queue.Consumer{Tag: l.tag(), NoAck: l.settleMode == wire.Settled}, func() {
		source.Address = node.QueueAddress(s.ReplyName())
		l.address = source.Address
		s.setReplies(l)
	})
}

func (l *link) stopReplies() {
	l.session.CancelReplies(l.tag())
	l.session.setReplies(nil)
}

func (s *session) setReplies(l *link) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.replies = l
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

// Reply implements [broker.Replier].
func (c *conn) Reply(channel uint16, _ string, _ queue.Tag, _ amqp.Keys, content []byte) {
	c.mu.Lock()
	l := c.mu.sessions[channel].replies
	c.mu.Unlock()
	if content == nil || !c.admitUnqueued(len(content)) {
		return
	}
	c.out.AddCall(func(out *output) {
		c.unqueued.Add(-int64(len(content)))
		if s := l.session; l.credit() > 0 && s.sending.room() > 0 && !l.tooLarge(len(content)) {
			s.sendUnqueued(out, l, content)
		}
	})
}

// admitUnqueued counts a message for the outbox that is in no queue. It returns false if the client has left too many unread.
func (c *conn) admitUnqueued(size int) bool {
	if c.unqueued.Load() > maxUnqueued || c.out.Full() {
		return false
	}
	c.unqueued.Add(int64(size))
	return true
}

// maxUnqueued bounds the bytes of direct replies and management responses in the outbox.
const maxUnqueued = 4 << 20

// Return implements [broker.Replier]. No message is returned: its outcome is released instead.
func (c *conn) Return([]byte) {}
