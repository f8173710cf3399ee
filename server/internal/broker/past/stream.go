package past

import (
	"fmt"
	"iter"
	"slices"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// maxMarks bounds the gaps of a restored stream, because every topology snapshot repeats them.
const maxMarks = 1 << 16

// Lineage returns the ids of the loss's queue and its predecessors.
func (l *Loss) Lineage() []segment.QueueID {
	return append([]segment.QueueID{l.Queue.ID}, l.predecessors...)
}

// StreamState returns the state with which a deleted stream gets its messages back, each at its old offset. Messages that are gone leave
// gaps. Errors are *refusal.Error unless the log fails.
func (h History) StreamState(l *Loss, messages *state.Messages) (queue.StreamState, error) {
	s := l.Stream
	isThis := func(kept pins.Loss) bool { return kept.Record == l.Records.To }
	if !slices.ContainsFunc(h.Host.History().Pins.Losses, isThis) { // its fragments may be deleted, and erasures have passed them over
		s.Cold, s.ColdDoubts = nil, 0
	}
	return h.withMarks(s, l, messages)
}

// ShedUploaded returns a state and its messages as if all uploaded messages had left the disks before the deletion. gained counts those of
// them that the log has lost since. If that is 0, the other results mean nothing.
//
// A stream reads the target only before its first local message, so it cannot fill a single hole from there.
func (h History) ShedUploaded(l *Loss, whole *queue.StreamState, found *Lost) (s queue.StreamState, rest state.Messages, gained int, err error) {
	run := whole.Cold.Last()
	if run == nil || run.End.Record <= whole.After || found.Missing == 0 {
		return s, rest, 0, nil
	}
	rest = found.Messages
	rest.Edit(func(m *segment.Restored) bool { return m.LSN > run.End.Record })
	uploaded := int(run.End.Messages - whole.Cold.Local.Messages)
	if gained = min(uploaded-(found.Count-rest.Count), found.Missing); gained <= 0 {
		return s, rest, 0, nil
	}
	part := *whole.Cold
	part.Local = run.End
	s = *l.Stream.With(&queue.StreamState{After: run.End.Record, First: run.End.Offset, Cold: &part})
	s.Sequences = whole.Sequences // also of the bundles that stay in the target
	s, err = h.withMarks(s, l, &rest)
	return s, rest, gained, err
}

// withMarks returns s with the offsets of its messages.
func (h History) withMarks(s queue.StreamState, l *Loss, messages *state.Messages) (queue.StreamState, error) {
	removal, err := queue.DecodeRemoval(l.removal)
	if err != nil {
		return s, err
	}
	missing, end := removal.Messages, l.Stream.First+uint64(removal.Messages)
	for m := range messages.All {
		if m.LSN <= removal.AsOf {
			missing -= 1 + int(m.More)
		}
	}
	view := h.Log.NewView()
	defer view.Release()
	ids := l.Lineage() // an earlier undo has kept the offsets too
	s.Marks = nil
	next, last := s.First, l.Records.To
	for i := range messages.Lists {
		list := &messages.Lists[i]
		all := iter.Seq[segment.Restored](list.All)
		if missing != 0 || messages.Bundles {
			all = lookAhead(view, all, restoredRecord)
		}
		for m := range all {
			if m.LSN <= s.After {
				continue
			}
			offset, known := max(next, l.Stream.MarkBefore(m.LSN).First), missing == 0 || m.LSN > l.Records.To // a stranded message had none
			if m.LSN > l.Records.To {
				offset = max(offset, s.End.First, end)
			}
			if known = known && !m.Bundle; !known { // only the record can tell
				if err := view.Read(m.LSN, func(r segment.Record) error {
					if m.Bundle {
						b, err := bundle.Of(r)
						s, offset, known = *s.With(state.ChangeOfBundle(&b, m.LSN)), b.First, true
						return err
					}
					p, err := r.Publish()
					offsets := p.StreamOffsets()
					for i := 0; i < len(ids) && !known; i++ {
						offset, known = offsets.Seek(ids[i])
					}
					return err
				}); err != nil {
					return s, fmt.Errorf("offset of record %d: %w", m.LSN, err)
				}
				view.Release() // the records may be spread over all files of the log
			}
			if !known || len(s.Marks) == maxMarks {
				return s, refusal.Errorf(refusal.Precondition, "%s cannot be undone: %d of its %d messages are no longer in the log, so the others would get different offsets. %s",
					l, missing, removal.Messages, h.reach())
			}
			if offset != next || m.LSN == list.Span().From { // each list is a record, which may be lost alone
				s.Marks = append(s.Marks, queue.Mark{After: m.LSN - 1, First: offset})
			}
			next, last = offset+1+uint64(m.More), max(last, m.LSN)
		}
	}
	next = max(next, s.End.First, end, l.Stream.MarkBefore(l.Records.To).First)
	s.End = queue.Mark{After: last, First: next}
	s.Marks = append(s.Marks, s.End)
	return s, nil
}
