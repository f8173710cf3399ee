package amqp1

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// output is what the writer gathers. A function that takes one runs on the writer.
type output = frontend.Output

// sending is the outgoing half of a session. The writer owns it, except that other goroutines read the atomic fields.
type sending struct {
	transfers atomic.Uint64 // frames so far
	limit     atomic.Uint64 // the number of frames at which the client's window is closed; the reader writes it
	stalled   atomic.Bool   // backlog is not empty
	ids       ids

	backlog []waiting
	bytes   int  // of the messages in backlog
	counted int  // as the connection's memory
	closed  bool // the session has ended
}

// room returns how many frames the client's window takes.
func (g *sending) room() uint64 {
	sent, limit := g.transfers.Load(), g.limit.Load()
	return limit - min(sent, limit)
}

// setRemoteWindow records the client's incoming window (A1-SESS-06). It returns false if next is ahead of the transfers that were sent.
func (s *session) setRemoteWindow(next, window uint32) bool {
	g := &s.sending
	sent := g.transfers.Load()
	behind := int32(uint32(sent) - next)
	if behind < 0 {
		return false
	}
	end := sent + uint64(window)
	end -= min(uint64(behind), end)
	s.extendWindow(int64(end - g.limit.Swap(end)))
	if g.stalled.Load() { // hold checks the limit after it has set the flag
		s.conn.Out.AddCall(s.sendBacklog)
	}
	return true
}

// extendWindow corrects the broker's idea of the client's window: see [queue.Window]. The reader or the writer calls it.
func (s *session) extendWindow(frames int64) {
	if frames != 0 && s.Window.Extend(frames) {
		s.conn.Out.AddCall(func(*output) { s.conn.Client.Outlet.Resume() })
	}
}

// appendFlow completes f with the session's state, and appends it.
func (s *session) appendFlow(out *output, f *wire.Flow) {
	granted := s.granted.Load()
	f.NextIncomingID, f.IncomingWindow = wire.Some(uint32(granted>>32)), uint32(granted)
	f.NextOutgoingID, f.OutgoingWindow = uint32(s.sending.transfers.Load()), math.MaxUint32
	if !s.sending.closed {
		out.Buf = wire.AppendFrame(out.Buf, s.channel, f)
	}
}

var _ interface {
	broker.Sink
	broker.Sender
	frontend.Encoder
} = (*conn)(nil)

// AppendHeartbeat implements [frontend.Encoder].
func (c *conn) AppendHeartbeat(dst []byte) []byte { return wire.AppendHeartbeat(dst) }

// AppendUndelivered implements [frontend.Encoder]. The client notices nothing.
func (c *conn) AppendUndelivered(dst []byte, d *queue.Delivery) []byte {
	l := linkOf(d.Consumer)
	l.skip()
	l.session.extendWindow(d.Session.Window.Claim(d.Size))
	return dst
}

// skip notes that a delivery was not sent, and so has used no credit.
func (l *link) skip() {
	l.consumer.unsent.Add(1)
	l.session.conn.Request(l.refund)
}

// tooLarge reports whether a message exceeds the client's max-message-size.
func (l *link) tooLarge(size int) bool {
	return l.maxMessageSize != 0 && uint64(size) > l.maxMessageSize
}

// AppendDelivery implements [frontend.Encoder]. Reading the record may fault, and the writer then calls it again. So it changes the
// session only after its last read.
func (c *conn) AppendDelivery(out *output, d *queue.Delivery, record segment.Record) error {
	l := linkOf(d.Consumer)
	s, tag, claimed := l.session, d.Tag, d.Session.Window.Claim(d.Size)
	if d.Consumer.NoAck {
		tag = 0
	} else if l.stopped.Load() { // the message is back in its queue
		s.extendWindow(claimed)
		return nil
	}
	p, err := record.Publish()
	if err != nil {
		return err
	}
	facts := l.consumer.describe(d)
	facts.Time = record.Time()
	head, body, tail, err := c.outbound.Encode(c.head[:0], amqp.Keys(p.Keys), p.Header, p.Body, record.Flags(), &facts)
	if l.consumer.bridged && err == nil {
		head = l.consumer.withHop(head, record, p.Header, p.Body)
	}
	if cap(head) <= keepHead {
		c.head = head
	}
	m := parts{head, body, tail}
	switch size := m.size(); {
	case err != nil || l.tooLarge(size):
		l.decline(d, size, err)
	case len(s.sending.backlog) > 0 || s.sending.room() < c.framesFor(size):
		s.hold(waiting{link: l, tag: tag, message: slices.Concat(head, body, tail)})
	default:
		id := s.sending.ids.next()
		frames := s.appendTransfers(out, l, id, &m, d, math.MaxUint64)
		s.began(l, tag)
		s.finished(l, tag)
		s.sending.transfers.Add(frames)
		claimed -= int64(frames)
	}
	s.extendWindow(claimed)
	return nil
}

// keepHead is the largest buffer that the writer keeps for the sections before a body.
const keepHead = 16 << 10

// describe returns what a message's header and annotations say about its delivery.
func (k *consumer) describe(d *queue.Delivery) (facts message.Delivered) {
	if offset, copied := d.Offset(); copied {
		return message.Delivered{First: true, Offset: offset, HasOffset: k.source.Stream}
	}
	facts = message.Delivered{
		Count: uint32(d.Returns.Failures()), Acquired: d.Returns.Acquisitions(), Retries: d.Retries, First: !d.Redelivered, Quorum: k.source.Quorum,
		Annotations: d.Annotations.Bytes(),
	}
	if d.InDoubt && facts.Count == 0 && d.Retries == 0 { // JMS recognizes a repeat only by the count (A1-OUT-21)
		facts.Count = 1
	}
	return facts
}

// decline leaves a message that the link cannot carry to other consumers (A1-XFER-07). err is nil if it is too large.
func (l *link) decline(d *queue.Delivery, size int, err error) {
	s, c, k := l.session, l.session.conn, l.consumer
	if !k.declined {
		if k.declined = true; err == nil {
			err = wire.Errorf(wire.MessageSizeExceeded, "message size %d is larger than the link's max-message-size %d", size, l.maxMessageSize)
		}
		c.Logger().Warn("messages that cannot be sent on this link stay in their queue", "link", l.name, "queue", k.source.Queue, "record", d.LSN, "error", err)
	}
	c.Client.SettleNow(s.Session, []queue.Tag{d.Tag}, queue.Unsent)
	l.skip()
}

// sendUnqueued sends a settled message that is in no queue.
func (s *session) sendUnqueued(out *output, l *link, message []byte) {
	if !l.stopped.Load() {
		s.hold(waiting{link: l, message: message, unqueued: len(message)})
		s.sendBacklog(out)
	}
}

// began counts a message whose first transfer is gathered. tag is 0 if it has left its queue.
func (s *session) began(l *link, tag queue.Tag) {
	l.count.Add(1)
	if s.sending.ids.assign(tag) {
		s.conn.Request(s.pruneIDs)
	}
}

// finished is called when a message's last transfer is gathered. It acks one that is sent settled, but is still in its queue.
func (s *session) finished(l *link, tag queue.Tag) {
	if tag != 0 && l.settleMode == wire.Settled {
		s.conn.Client.SettleNow(s.Session, []queue.Tag{tag}, queue.Acked)
	}
}

// parts is what is left to send of a message: the sections before its body, the body, and the rest.
type parts [3][]byte

func (m *parts) size() int { return len(m[0]) + len(m[1]) + len(m[2]) }

// framesFor returns at least the number of transfers that a message takes.
func (c *conn) framesFor(size int) uint64 {
	if size < int(c.peerFrameMax-wire.MaxTransferSize) { // saves the division
		return 1
	}
	return 1 + uint64(size)/uint64(c.peerFrameMax-wire.MaxTransferSize)
}

// appendTransfers appends up to most transfers of a message, and returns how many. It leaves in m what they did not take. d is the delivery
// whose record holds the body, or nil.
func (s *session) appendTransfers(out *output, l *link, id uint32, m *parts, d *queue.Delivery, most uint64) (frames uint64) {
	splice := out.ShouldSplice(len(m[1]))
	for left := m.size(); left > 0 && frames < most; frames++ {
		var n int
		out.Buf, n = wire.AppendTransfer(out.Buf, s.channel, l.handle, id, l.settleMode == wire.Settled, left, int(s.conn.peerFrameMax))
		left -= n
		for i := range m {
			piece := m[i][:min(n, len(m[i]))]
			if m[i], n = m[i][len(piece):], n-len(piece); i == 1 && splice && len(piece) >= frontend.SpliceFrom {
				out.Splice(piece, d)
			} else {
				out.Buf = append(out.Buf, piece...)
			}
		}
	}
	return frames
}
