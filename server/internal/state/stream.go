package state

import (
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A stream has state besides its messages: see package queue. Topology records hold its changes, and snapshots repeat all of it. A
// checkpoint stores it with the queue, because it changes far more often than the topology.

// AppendStream adds a stream change to a batch. Call ChangeStream once the log has it.
func (h *Host) AppendStream(b *segment.Batch, q *queue.Queue, change *queue.StreamState, now int64) {
	c := Change{Op: schema.NoteStream, VHost: h.ID, Queue: queue.Declaration{ID: q.ID}, Stream: change}
	b.Append(segment.KindTopology, 0, h.ID, now, c.AppendTo(nil))
}

// ChangeStream applies a logged change with [queue.Queue.ChangeStream], and notes it for the next snapshot. The append lock is held.
func (h *Host) ChangeStream(q *queue.Queue, change *queue.StreamState) {
	if !h.Topology.Deleted {
		if known, _ := h.Topology.Router.Queue(q.Name); known == q { // a deleted stream has been released
			h.Memory.chargeOffsets(q, change)
		}
	}
	h.of.Snapshot.stream(h.ID, q)
	q.AsStream().Change(change)
	if change.EvictsPlaces {
		h.Evictions.Note(EvictedTags, q.Name)
	}
}

// ShedStream removes a stream's oldest messages. It does nothing if the stream was deleted.
func (h *Host) ShedStream(log Log, q *queue.Queue, shed *queue.Shed) error {
	now, cause := h.of.cfg.Now(), segment.RemovedExpired
	if shed.Cold {
		cause = segment.RemovedToCold
	} else if shed.Over {
		cause = segment.RemovedMaxLength
	}
	batch := segment.Batch{Vital: true} // it frees disk space
	gone := segment.Range{From: shed.From, To: shed.To}
	batch.AppendSettled(segment.SettleHead{Time: now, VHost: h.ID, Queue: q.ID, Reason: cause.Reason(), Mark: cause.Mark()}, []segment.Range{gone})
	shed.After.Sequences = q.AsStream().State().Sequences.Within(shed.From, shed.To) // compaction may drop their bundles
	h.AppendStream(&batch, q, shed.After, now)
	return appendUnlessDeleted(log, h, q, &batch, func(segment.LSN) {
		h.LockQueues()
		defer h.UnlockUnchecked() // the caller dispatches when it has finished with the stream
		before := q.AsStream().ColdMessages()
		h.ChangeStream(q, shed.After)
		q.RemoveRange(gone.From, gone.To, cause)
		q.AsStream().CountColdRemoved(before, cause)
	})
}

// Overhead returns about how many bytes a message's record takes besides its body. It leaves out the route, which compaction changes.
func Overhead(p *segment.Publish) uint32 { return overhead(len(p.Keys), len(p.Header)+len(p.Bundle())) }

// SizeOf returns the size of the body of a publish or an erased one, and its [Overhead].
func SizeOf(r segment.Record) (body, more uint32, err error) {
	if r.Kind() == segment.KindErased {
		size, rest, err := r.ErasedSizes()
		return uint32(size), overhead(0, rest), err
	}
	p, err := r.Publish()
	return uint32(len(p.Body)), Overhead(&p), err
}

func overhead(keys, header int) uint32 {
	const fixed = 64 // the record's prefix, a stream's id and offset, padding and the entry in the footer
	return uint32(fixed + keys + header)
}

// CountHeaders makes a stream of an older version count the overhead of the messages after a record. It does nothing if the stream was
// deleted.
func CountHeaders(log Log, h *Host, q *queue.Queue, after segment.LSN) error {
	return NoteStream(log, h, q, &queue.StreamState{HeadersAfter: after})
}

// NoteStream logs a change that removes no local message, and applies it. It does nothing if the stream was deleted.
// A change of the cold part refers to its present state, so no undo may run since the caller has read that.
func NoteStream(log Log, h *Host, q *queue.Queue, change *queue.StreamState) error {
	if logged := q.AsStream().State().Cold; logged != nil && change.Cold != nil {
		change.Cold.Undos = max(change.Cold.Undos, logged.Undos)
	}
	batch := segment.Batch{Vital: true} // a full disk may need it to free space
	h.AppendStream(&batch, q, change, h.of.cfg.Now())
	return appendUnlessDeleted(log, h, q, &batch, func(segment.LSN) { h.ChangeStream(q, change) })
}

func appendUnlessDeleted(log Log, h *Host, q *queue.Queue, batch *segment.Batch, applied func(segment.LSN)) error {
	h.Topology.RLock() // so that the queue is not deleted meanwhile
	defer h.Topology.RUnlock()
	if known, ok := h.Topology.Router.Queue(q.Name); !ok || known != q || h.Topology.Deleted {
		return nil
	}
	return log.AppendIf(batch, nil, applied)
}

// applyStream applies a logged change, unless the stream has been deleted since.
func (h *Host) applyStream(c *Change) {
	h.LockQueues()
	defer h.UnlockAndDispatch()
	if q := h.Queues.ByID[c.Queue.ID]; q != nil && q.Stream {
		h.Memory.chargeOffsets(q, c.Stream)
		q.AsStream().Apply(c.Stream)
	}
}

// stampOffsets writes into the batch's records the offsets that its messages get in streams. The append lock is held, so no other
// message can take them first.
func (b *Batch) stampOffsets() {
	for _, m := range b.streamed {
		for _, q := range m.streams {
			q.AsStream().BeginOffsets()
		}
	}
	for _, m := range b.streamed {
		b.offsets = b.offsets[:0]
		for _, q := range m.streams {
			b.offsets = append(b.offsets, q.AsStream().ClaimOffset(m.more))
		}
		b.SetStreamOffsets(m.place, b.offsets)
	}
}

// useOffsets tells the streams that the log has the batch. The append lock and the state lock are held.
func (b *Batch) useOffsets(first segment.LSN) {
	for _, m := range b.streamed {
		for _, q := range m.streams {
			q.AsStream().Appended(first+segment.LSN(m.place), m.more)
		}
	}
}

// streamed is a message of a batch that goes to streams.
type streamed struct {
	place   int            // of its record
	streams []*queue.Queue // immutable
	more    uint16         // further messages, if it is a bundle
}

// restoreStream replays the restore of a deleted stream. The stream is new, so the messages arrive in order.
func (r *Replayer) restoreStream(q *queue.Queue, messages *segment.RestoreList) (err error) {
	for m := range messages.All {
		if r.state.cfg.InLog(segment.Range{From: m.LSN, To: m.LSN}) {
			err = q.AsStream().ReplayMessage(queue.Message{LSN: m.LSN, Size: m.Size}, m.More, 0, false)
		} else if r.following {
			err = errNotInLog(q, m.LSN)
		} else {
			err = q.AsStream().ReplayLoss(m.LSN, m.More)
		}
		if err != nil {
			break
		}
	}
	return err
}

// StreamPayload returns a stream's state for a checkpoint, encoded as a snapshot entry. It leaves out the sequences of an earlier version.
func (h *Host) StreamPayload(q *queue.Queue, since uint64) []byte {
	return appendStreamEntry(nil, h.ID, q, since)
}

func appendStreamEntry(dst []byte, vhost uint32, q *queue.Queue, since uint64) []byte {
	s := *q.AsStream().State()
	s.Whole = true
	c := Change{Op: schema.NoteStream, VHost: vhost, Queue: queue.Declaration{ID: q.ID}, Stream: &s, sequencesSince: since}
	return appendEntry(dst, c.AppendTo)
}

func (c *Change) appendStream(dst []byte) []byte {
	if c.Stream.After != 0 {
		dst = amqp.AppendInt64Field(dst, "after", int64(c.Stream.After))
	}
	if c.Stream.Cold != nil {
		dst = amqp.AppendTextField(dst, cold.Field, c.Stream.Cold.Encode())
		if c.Stream.ColdDoubts != 0 {
			dst = amqp.AppendInt64Field(dst, "cold_doubts", int64(c.Stream.ColdDoubts))
		}
	}
	if end := c.Stream.End; end.After != 0 {
		dst = amqp.AppendInt64Field(dst, "end_after", int64(end.After))
		dst = amqp.AppendInt64Field(dst, "end_offset", int64(end.First))
	}
	if c.Stream.After != 0 {
		dst = amqp.AppendInt64Field(dst, "first", int64(c.Stream.First))
	}
	if c.Stream.HeadersAfter != 0 {
		dst = amqp.AppendInt64Field(dst, "headers_after", int64(c.Stream.HeadersAfter))
	}
	dst = c.appendID(dst)
	if len(c.Stream.Marks) > 0 {
		marks := make([]any, 0, 2*len(c.Stream.Marks))
		for _, m := range c.Stream.Marks {
			marks = append(marks, int64(m.After), int64(m.First))
		}
		dst = append(dst, amqp.Table{"marks": marks}.Raw()...)
	}
	dst = c.appendOperation(dst)
	if len(c.Stream.Places) > 0 {
		places := make(map[string]any, len(c.Stream.Places))
		for tag, offset := range c.Stream.Places {
			places[tag] = int64(offset)
		}
		dst = amqp.AppendTableField(dst, "places", places)
	}
	dst = appendSequences(dst, c.Stream.Sequences, c.sequencesSince)
	if len(c.Stream.Stored) > 0 { // a list, because a name may be too long for the key of a table
		stored := make([]any, 0, 2*len(c.Stream.Stored))
		for _, name := range slices.Sorted(maps.Keys(c.Stream.Stored)) {
			stored = append(stored, name, int64(c.Stream.Stored[name]))
		}
		dst = append(dst, amqp.Table{"stored": stored}.Raw()...)
	}
	if len(c.Stream.Unstored) > 0 {
		names := make([]any, len(c.Stream.Unstored))
		for i, name := range c.Stream.Unstored {
			names[i] = name
		}
		dst = amqp.AppendField(dst, "unstored", names)
	}
	if c.Stream.Whole {
		dst = amqp.AppendFlagField(dst, "whole", true)
	}
	return dst
}

// readExtension reads the fields that only the stream protocol sets.
func readExtension(f *schema.Fields, s *queue.StreamState) {
	s.Extended = f.Table["op"] != schema.NoteStream
	sequences, stored := schema.Optional[[]any](f, "sequences"), schema.Optional[[]any](f, "stored")
	s.Sequences = queue.SequencesFrom(segment.LSN(f.OptionalInt("sequences_from")))
	for ; len(sequences) >= 3; sequences = sequences[3:] {
		reference, isText := sequences[0].(string)
		id, isID := amqp.Int(sequences[1])
		record, isRecord := amqp.Int(sequences[2])
		f.Require(isText && isID && isRecord, "sequences")
		s.Sequences = s.Sequences.Add(queue.Sequence{Reference: reference, ID: uint64(id), Record: segment.LSN(record)})
	}
	f.Require(len(sequences) == 0, "sequences")
	if len(stored) > 0 {
		s.Stored = make(map[string]uint64, len(stored)/2)
	}
	for ; len(stored) >= 2; stored = stored[2:] {
		name, isText := stored[0].(string)
		offset, isOffset := amqp.Int(stored[1])
		f.Require(isText && isOffset, "stored")
		s.Stored[name] = uint64(offset)
	}
	f.Require(len(stored) == 0, "stored")
	for _, item := range schema.Optional[[]any](f, "unstored") {
		name, isText := item.(string)
		f.Require(isText, "unstored")
		s.Unstored = append(s.Unstored, name)
	}
}

func readStream(f *schema.Fields) *queue.StreamState {
	s := &queue.StreamState{Whole: schema.Optional[bool](f, "whole"), HeadersAfter: segment.LSN(f.OptionalInt("headers_after"))}
	if f.Has("after") {
		s.After, s.First = segment.LSN(f.Int("after")), uint64(f.Int("first"))
	}
	s.End = queue.Mark{After: segment.LSN(f.OptionalInt("end_after")), First: uint64(f.OptionalInt("end_offset"))}
	marks, before := schema.Optional[[]any](f, "marks"), int64(-1)
	for ; len(marks) >= 2; marks = marks[2:] {
		after, isRecord := amqp.Int(marks[0])
		first, isOffset := amqp.Int(marks[1])
		f.Require(isRecord && isOffset && after > before, "marks")
		s.Marks, before = append(s.Marks, queue.Mark{After: segment.LSN(after), First: uint64(first)}), after
	}
	f.Require(len(marks) == 0, "marks")
	if places := schema.Optional[amqp.Table](f, "places"); places != nil {
		s.Places = make(map[string]uint64, len(places))
		for tag, value := range places {
			offset, ok := amqp.Int(value)
			f.Require(ok, tag)
			s.Places[tag] = uint64(offset)
		}
	}
	if f.Table["op"] == schema.NoteCold {
		var err error
		s.Cold, err = cold.DecodePart(f.Text(cold.Field))
		f.Require(err == nil, cold.Field)
		s.ColdDoubts = uint64(f.OptionalInt("cold_doubts"))
	}
	readExtension(f, s)
	return s
}
