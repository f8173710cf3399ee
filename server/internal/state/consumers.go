package state

import (
	"strings"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Settle records refer to a consumer record, so that 'millrace log explain' can show who took a message. Nothing depends on these records,
// and they add no cost per message. A consumer is named when it starts, in the journal's next batch, and again in each segment in which it
// settles. Each segment is thus readable on its own, and compaction drops consumer records.
//
// With very many consumers, only some are named again in a segment, because naming holds the state lock. The others keep their old record,
// which may be gone.

// StartsAtOnce limits the new consumers named in one batch, because naming holds the state lock.
const StartsAtOnce = 256

// Naming consumers again may take 1/renameShare of a segment, or minRenameBytes if that is more.
const (
	renameShare    = 256
	minRenameBytes = 16 << 10
)

// ConsumerNames adds consumer records to a series of batches.
type ConsumerNames struct {
	State *State
	// renamed counts the bytes spent on naming consumers again in segment renamedIn.
	renamed   int64
	renamedIn uint64

	Placed     map[*queue.ConsumerRef]int // positions of the batch's consumer records
	generation uint64                     // the current segment when the first of them was added
	encoded    []byte                     // scratch
}

// Name returns the reference that a settle record uses for a consumer, adding a consumer record if necessary. The state lock is held.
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
			n.generation = n.State.Segments.Load() // if the batch lands in the next segment, they are named again
		}
		n.encoded = appendConsumer(n.encoded[:0], by)
		if lsn != 0 {
			n.renamed += int64(len(n.encoded)) + segment.RecordHeaderSize
		}
		batch.Append(segment.KindConsumer, 0, vhost, now, n.encoded)
		place = batch.Count()
		n.Placed[by] = place
	}
	return segment.Reference{Place: place}
}

// mayRepeat reports whether a segment has room for another consumer that was named before.
func (n *ConsumerNames) mayRepeat(generation uint64) bool {
	if n.renamedIn != generation {
		n.renamed, n.renamedIn = 0, generation
	}
	return n.renamed < max(n.State.cfg.SegmentSize/renameShare, minRenameBytes)
}

// Appended reports that the batch was appended at LSN first. The state lock is held.
func (n *ConsumerNames) Appended(first segment.LSN) {
	for by, place := range n.Placed {
		by.SetNamed(first+segment.LSN(place-1), n.generation)
	}
	clear(n.Placed)
}

// Reset abandons the batch.
func (n *ConsumerNames) Reset() { clear(n.Placed) }

// maxConnectionName is the number of bytes logged of a client's connection name.
const maxConnectionName = 255

// appendConsumer appends a consumer record's payload: an AMQP table with its fields sorted by name. It builds no map, because thousands of
// consumers may be named in each segment with the state lock held.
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
