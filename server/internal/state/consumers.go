package state

import (
	"strings"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The log tells who took a message: settles refer to a record of kind consumer. Nothing depends on these records.
// They are history, and cost a message nothing: a consumer is named when it starts, in the batch that the journal writes
// at that time, and named again in each segment in which it settles. So the segments that are kept can be read
// without those that are gone, and relocation keeps no such record. Where very many settle, only some are named again in a
// segment, and settles of the others refer to the record that they had: it may be gone, and the state lock is held meanwhile.

// StartsAtOnce is how many new consumers are named in one batch: that is done under a state lock.
const StartsAtOnce = 256

// againShare is how much of a segment may name consumers that the log has named before: one byte in so many, but againLeast.
const (
	againShare = 256
	againLeast = 16 << 10
)

// ConsumerNames gives consumers names in one batch after the other.
type ConsumerNames struct {
	State *State
	// again is how many bytes name consumers again in a segment, and of which that is.
	again   int64
	againIn uint64

	Placed     map[*queue.ConsumerRef]int // named by records of the batch, at these places
	generation uint64                     // of the segment that the log wrote to when the first of them was placed
	encoded    []byte                     // scratch
}

// Name returns how a settle of the batch refers to a consumer, if need be to a record that it adds. The state lock is held.
func (n *ConsumerNames) Name(batch *segment.Batch, vhost uint32, by *queue.ConsumerRef, now int64) segment.Reference {
	if by == nil {
		return segment.Reference{}
	}
	lsn, generation, _ := by.Named()
	current := n.State.Segments.Load()
	place, ok := n.Placed[by]
	if lsn != 0 && !ok && (generation == current || !n.mayRepeat(current)) {
		return segment.Reference{LSN: lsn}
	}
	if !ok {
		if n.Placed == nil {
			n.Placed = make(map[*queue.ConsumerRef]int)
		}
		if len(n.Placed) == 0 {
			n.generation = n.State.Segments.Load() // if the batch comes into the next one, they are named once more
		}
		n.encoded = appendConsumer(n.encoded[:0], by)
		if lsn != 0 {
			n.again += int64(len(n.encoded)) + segment.RecordHeaderSize
		}
		batch.Append(segment.KindConsumer, 0, vhost, now, n.encoded)
		place = batch.Count()
		n.Placed[by] = place
	}
	return segment.Reference{Place: place}
}

// mayRepeat reports whether a segment has room for another consumer that was named before.
func (n *ConsumerNames) mayRepeat(generation uint64) bool {
	if n.againIn != generation {
		n.again, n.againIn = 0, generation
	}
	return n.again < max(n.State.cfg.SegmentSize/againShare, againLeast)
}

// Appended says that the log has the batch from first on. The state lock is held.
func (n *ConsumerNames) Appended(first segment.LSN) {
	for by, place := range n.Placed {
		by.SetNamed(first+segment.LSN(place-1), n.generation)
	}
	clear(n.Placed)
}

// Reset gives up the batch.
func (n *ConsumerNames) Reset() { clear(n.Placed) }

// maxConnectionName is how much of the name that a client gave its connection is told, in bytes.
const maxConnectionName = 255

// appendConsumer appends the payload that tells of a consumer: an AMQP table, its fields in the order of their names. The state
// lock is held, and where thousands take messages all of them are named in each segment: so no table is made on the way.
func appendConsumer(dst []byte, by *queue.ConsumerRef) []byte {
	user, c := by.Session.User, by.Consumer
	dst = amqp.AppendUint32Field(dst, "channel", uint32(by.Session.Number))
	if name := user.Connection; name != "" {
		dst = amqp.AppendTextField(dst, "connection", strings.ToValidUTF8(name[:min(len(name), maxConnectionName)], ""))
	}
	if c != nil {
		dst = amqp.AppendFlagField(dst, "exclusive", c.Exclusive)
		dst = amqp.AppendFlagField(dst, "no_ack", c.NoAck)
	}
	dst = amqp.AppendTextField(dst, "op", schema.StartConsumer)
	if user.Peer != "" {
		dst = amqp.AppendTextField(dst, "peer", user.Peer)
	}
	dst = amqp.AppendInt64Field(dst, "queue", int64(by.Queue.ID))
	if _, _, first := by.Named(); first != 0 {
		dst = amqp.AppendInt64Field(dst, "since", int64(first))
	}
	if c != nil {
		dst = amqp.AppendTextField(dst, "tag", c.Tag)
	}
	return amqp.AppendTextField(dst, "user", user.Name)
}
