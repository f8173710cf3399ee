package streams

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/crc"
	"github.com/millrace-mq/millrace/internal/message"
	wire "github.com/millrace-mq/millrace/internal/streamwire"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// sending is the writer's state. The last chunk's header is complete after each record, so the output may be written at any time.
type sending struct {
	chunk  wire.Chunk
	tag    queue.Tag // of the last delivery
	frame  int       // where the chunk's frame begins in the buffer
	head   int       // where its header does
	writes uint64    // the connection's writes before it; after another one, the buffer no longer has the chunk

	converter message.AMQP1
	converted []byte
}

// AppendHeartbeat implements [frontend.Encoder].
func (c *conn) AppendHeartbeat(dst []byte) []byte { return wire.Append(dst, wire.Heartbeat) }

// AppendDelivery implements [frontend.Encoder]. Reading the record may fault, and the writer then calls it again. So it changes the
// state only after its last read.
func (c *conn) AppendDelivery(out *frontend.Output, d *queue.Delivery, record segment.Record) error {
	s, u := &c.sending, d.Consumer.Link.(*subscription)
	pieces, entries, messages, err := s.entriesOf(record)
	if err != nil {
		return err
	}
	offset, _ := d.Offset()
	chunk, frame, head, writes := s.chunk, s.frame, s.head, c.Facts().Writes.Load()
	begins := d.Tag != s.tag || writes != s.writes || chunk.Messages == 0 || offset != chunk.First+uint64(chunk.Messages)
	if begins {
		chunk, frame = wire.Chunk{First: offset}, len(out.Buf)
		out.Buf = u.beginDeliver(out.Buf, offset)
		head = len(out.Buf) - wire.ChunkHeadSize
	}
	for i, piece := range pieces {
		chunk.Size += len(piece)
		stored := out.Body.Size > 0 && len(piece) == out.Body.Size && &piece[0] == &record[len(record)-len(piece)]
		if stored {
			chunk.CRC = crc.IEEE.Shift(chunk.CRC, len(piece)) ^ out.Body.CRC
		} else {
			chunk.CRC = crc32.Update(chunk.CRC, crc32.IEEETable, piece)
		}
		switch {
		case i != bodyPiece || !out.ShouldSplice(len(piece)):
			out.Buf = append(out.Buf, piece...)
		case stored:
			out.SpliceBody(piece, d)
		default:
			out.Splice(piece, d)
		}
	}
	chunk.Entries, chunk.Messages, chunk.Time = chunk.Entries+entries, chunk.Messages+messages, record.Time()

	chunk.Put(out.Buf[head:])
	binary.BigEndian.PutUint32(out.Buf[frame:], uint32(head-frame-4+wire.ChunkHeadSize+chunk.Size))
	if begins {
		if u.unspent.Add(-1); d.Tag == s.tag { // the queue's chunk has become two
			u.correction.Add(-1)
		}
	}
	s.chunk, s.frame, s.head, s.writes, s.tag = chunk, frame, head, writes, d.Tag
	u.sent.Add(uint64(messages))
	u.next.Store(offset + uint64(messages))
	return nil
}

// beginDeliver appends a Deliver frame with an empty chunk header.
func (u *subscription) beginDeliver(dst []byte, offset uint64) []byte {
	if u.deliverV2 {
		dst = binary.BigEndian.AppendUint64(append(wire.Begin(dst, wire.Deliver, 2), u.id), max(offset, u.committed.Load()))
	} else {
		dst = append(wire.Begin(dst, wire.Deliver, 1), u.id)
	}
	return append(dst, make([]byte, wire.ChunkHeadSize)...)
}

// bodyPiece is the piece of a record's entries that stays valid until the next write.
const bodyPiece = 1

// entriesOf returns the entries for a record, in pieces.
func (s *sending) entriesOf(record segment.Record) (pieces [3][]byte, entries, messages int, err error) {
	if record.IsBundle() {
		b, err := bundle.Of(record)
		return [3][]byte{bodyPiece: b.Body}, b.Entries, b.Messages, err
	}
	p, err := record.Publish()
	if err != nil {
		return pieces, 0, 0, err
	}
	head := append(s.converted[:0], make([]byte, bundle.MessageHead)...)
	head, body, tail, err := s.converter.Encode(head, p.Keys, p.Header, p.Body, record.Flags(), &message.Delivered{First: true, Time: record.Time()})
	if cap(head) <= frontend.SpliceFrom {
		s.converted = head
	}
	binary.BigEndian.PutUint32(head, uint32(len(head)-bundle.MessageHead+len(body)+len(tail)))
	return [3][]byte{head, body, tail}, 1, 1, err
}

// AppendUndelivered implements [frontend.Encoder]. The client sees a gap in the offsets. If the record would have begun a chunk, its
// credit returns, because the client grants more only for a chunk.
func (c *conn) AppendUndelivered(dst []byte, d *queue.Delivery) []byte {
	if s, u := &c.sending, d.Consumer.Link.(*subscription); d.Tag != s.tag {
		s.tag, s.chunk = d.Tag, wire.Chunk{}
		c.Request(func() error {
			u.grant(1)
			return nil
		})
	}
	return dst
}
