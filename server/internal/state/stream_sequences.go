package state

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// FewPublishers is how many named publishers a stream remembers in any case.
const FewPublishers = 1000

// SequencesPayload returns the sequences of a stream's state for a checkpoint, encoded as a snapshot entry.
func (h *Host) SequencesPayload(q *queue.Queue, s *queue.StreamState) []byte {
	c := Change{Op: schema.NoteStream, VHost: h.ID, Queue: queue.Declaration{ID: q.ID}, Stream: &queue.StreamState{Extended: true, Sequences: s.Sequences}}
	return appendEntry(nil, c.AppendTo)
}

// appendSequences encodes the sequences that have changed since a version. They may be many, and a lock is often held, so it writes the
// array itself.
func appendSequences(dst []byte, s queue.Sequences, since uint64) []byte {
	if s.Len() > 0 {
		all := s.Since(since)
		if s.Len() <= FewPublishers { // in the order of older versions, so that the digests of a mixed cluster agree
			all = slices.Values(slices.SortedFunc(all, func(a, b queue.Sequence) int { return cmp.Compare(a.Record, b.Record) }))
		}
		dst = amqp.AppendField(dst, "sequences", []any{})
		start := len(dst)
		for one := range all {
			dst = append(binary.BigEndian.AppendUint32(append(dst, 'S'), uint32(len(one.Reference))), one.Reference...)
			dst = binary.BigEndian.AppendUint64(append(dst, 'l'), one.ID)
			dst = binary.BigEndian.AppendUint64(append(dst, 'l'), uint64(one.Record))
		}
		binary.BigEndian.PutUint32(dst[start-4:], uint32(len(dst)-start))
	}
	if s.From() != 0 {
		dst = amqp.AppendInt64Field(dst, "sequences_from", int64(s.From()))
	}
	return dst
}
