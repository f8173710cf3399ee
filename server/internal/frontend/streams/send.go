package streams

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/message"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/segment/crc"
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
	s, u := &c.sending, d.Consumer.Link.(*feed)
	pieces, entries, messages, gaps, err := s.entriesOf(record, u.nested)
	if err != nil {
		return err
	}
	size, time := len(pieces[0])+len(pieces[1])+len(pieces[2]), record.Time()
	if size > u.room && entries > 1 || gaps {
		sent, err := u.appendParts(out, d, time, pieces[bodyPiece])
		if !sent && err == nil {
			return segment.ErrErased
		}
		s.tag, s.chunk = d.Tag, wire.Chunk{}
		return err
	}
	offset, _ := d.Offset()
	chunk, frame, head, writes := s.chunk, s.frame, s.head, c.Facts().Writes.Load()
	begins := d.Tag != s.tag || writes != s.writes || chunk.Messages == 0 || offset != chunk.First+uint64(chunk.Messages) ||
		chunk.Size+size > u.room || !withinSpan(time, chunk.Time)
	if begins {
		if u.unspent.Load() <= 0 {
			u.rewind(*d)
			return nil
		}
		chunk, frame = wire.Chunk{First: offset, Time: time}, len(out.Buf)
		out.Buf = u.beginDeliver(out.Buf, offset)
		head = len(out.Buf) - wire.ChunkHeadSize
	}
	for i, piece := range pieces {
		chunk.Size += len(piece)
		stored := out.Body.Size > 0 && len(piece) == out.Body.Size && &piece[0] == &record[len(record)-len(piece)]
		if stored {
			chunk.CRC = crc.IEEE.Shift(chunk.CRC, len(piece)) ^ out.Body.CRC
		} else {
			chunk.CRC = extendCRC(chunk.CRC, piece)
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
	chunk.Entries, chunk.Messages, chunk.Time = chunk.Entries+entries, chunk.Messages+messages, min(chunk.Time, time)

	chunk.Put(out.Buf[head:])
	binary.BigEndian.PutUint32(out.Buf[frame:], uint32(head-frame-4+wire.ChunkHeadSize+chunk.Size))
	if begins {
		u.unspent.Add(-1)
	}
	u.noteRecord(time, size)
	s.chunk, s.frame, s.head, s.writes, s.tag = chunk, frame, head, writes, d.Tag
	u.chunkSize.Store(int64(chunk.Size))
	u.sent.Add(uint64(messages))
	u.next.Store(offset + uint64(messages))
	return nil
}

// extendCRC returns a chunk's checksum after a piece. With wide registers, [crc.Both] is twice as fast as the standard library.
func extendCRC(sum uint32, piece []byte) uint32 {
	const foldFrom = 16 << 10 // joining the parts must not eat the gain
	if len(piece) >= foldFrom {
		_, folded, n := crc.Both(piece)
		sum, piece = crc.IEEE.Shift(sum, n)^folded, piece[n:]
	}
	return crc32.Update(sum, crc32.IEEETable, piece)
}

// appendParts sends a bundle that exceeds the agreed frame size, or has erased messages, as several chunks, while the credit lasts. It leaves
// out the entries before the subscription's next offset. An entry that is too large by itself gets a chunk of its own: the protocol cannot
// split it, and clients take such frames, because RabbitMQ sends them. sent is false if nothing was left to send.
func (f *feed) appendParts(out *frontend.Output, d *queue.Delivery, time int64, rest []byte) (sent bool, _ error) {
	offset, _ := d.Offset()
	dst, from, credit := out.Buf, f.next.Load(), f.unspent.Load()
	var chunks, messages int64
	for len(rest) > 0 && chunks < credit {
		chunk, body := wire.Chunk{First: offset, Time: time}, rest
		for len(rest) > 0 {
			entry, after := bundle.CutEntry(rest)
			if entry == nil {
				return false, fmt.Errorf("record %d: bad entry in a bundle: %w", d.LSN, segment.ErrCorrupt)
			}
			if chunk.Entries > 0 && (chunk.Size+len(entry) > f.room || bundle.IsErased(entry)) {
				break
			}
			if rest, offset = after, offset+uint64(bundle.Count(entry)); offset <= from || bundle.IsErased(entry) {
				chunk.First, body = offset, rest
			} else {
				chunk.Entries, chunk.Size = chunk.Entries+1, chunk.Size+len(entry)
			}
		}
		if chunk.Entries == 0 {
			break
		}
		chunk.Messages, chunk.CRC = int(offset-chunk.First), crc32.ChecksumIEEE(body[:chunk.Size])
		frame := len(dst)
		dst = f.beginDeliver(dst, chunk.First)
		chunk.Put(dst[len(dst)-wire.ChunkHeadSize:])
		dst = wire.End(append(dst, body[:chunk.Size]...), frame)
		chunks, messages = chunks+1, messages+int64(chunk.Messages)
	}
	out.Buf = dst
	f.noteRecord(time, f.room)
	f.unspent.Add(-chunks)
	f.sent.Add(uint64(messages))
	f.next.Store(max(offset, from))
	if len(rest) > 0 {
		f.rewind(*d)
	}
	return chunks > 0 || len(rest) > 0, nil
}

// deliverHead is the most that a Deliver frame has before its entries.
const deliverHead = wire.HeadSize + 1 + 8 + wire.ChunkHeadSize

// beginDeliver appends a Deliver frame with an empty chunk header.
func (u *subscription) beginDeliver(dst []byte, offset uint64) []byte {
	if u.deliverV2 {
		dst = binary.BigEndian.AppendUint64(append(wire.Begin(dst, wire.Deliver, 2), u.id), max(offset, u.stream.Queue.AsStream().Committed()))
	} else {
		dst = append(wire.Begin(dst, wire.Deliver, 1), u.id)
	}
	return append(dst, make([]byte, wire.ChunkHeadSize)...)
}

// bodyPiece is the piece of a record's entries that stays valid until the next write.
const bodyPiece = 1

// entriesOf returns the entries for a record, in pieces. gaps says that some of them stand for erased messages.
func (s *sending) entriesOf(record segment.Record, nested bool) (pieces [3][]byte, entries, messages int, gaps bool, err error) {
	if record.IsBundle() {
		b, err := bundle.Of(record)
		return [3][]byte{bodyPiece: b.Body}, b.Entries, b.Messages, b.HasErased(), err
	}
	p, err := record.Publish()
	if err != nil {
		return pieces, 0, 0, false, err
	}
	head := append(s.converted[:0], make([]byte, bundle.MessageHead)...)
	delivered := message.Delivered{First: true, Time: record.Time(), OmitNested: !nested}
	head, body, tail, err := s.converter.Encode(head, p.Keys, p.Header, p.Body, record.Flags(), &delivered)
	if cap(head) <= frontend.SpliceFrom {
		s.converted = head
	}
	binary.BigEndian.PutUint32(head, uint32(len(head)-bundle.MessageHead+len(body)+len(tail)))
	return [3][]byte{head, body, tail}, 1, 1, false, err
}

// AppendUndelivered implements [frontend.Encoder]. The client sees a gap in the offsets. If the record would have begun a chunk, its
// credit returns, because the client grants more only for a chunk.
func (c *conn) AppendUndelivered(dst []byte, d *queue.Delivery) []byte {
	if s, u := &c.sending, d.Consumer.Link.(*feed); d.Tag != s.tag {
		s.tag, s.chunk = d.Tag, wire.Chunk{}
		c.Request(func() error {
			u.grant(1)
			return nil
		})
	}
	return dst
}
