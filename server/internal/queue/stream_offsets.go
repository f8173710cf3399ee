package queue

import (
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// An offset names one message for ever. The message's record states it, but the index does not: there, offsets are counted from the
// nearest mark. A stream has a mark for its first message, and one behind each place where messages were lost. A replay makes those when
// a record states another offset than the count gives; checkpoints and topology snapshots keep them.
//
// No later message reveals the loss of the newest ones, so the log is also told where the stream ends: see StreamState.End.

// Mark says that the first message behind the record After has the offset First.
type Mark struct {
	After segment.LSN
	First uint64
}

const endOfLog = ^segment.LSN(0)

// marksBefore returns how many of the marks lie before a record.
func marksBefore(marks []Mark, lsn segment.LSN) int {
	return sort.Search(len(marks), func(i int) bool { return marks[i].After >= lsn })
}

// MarkBefore returns the mark from which the offset of the message in a record is counted.
func (s *StreamState) MarkBefore(lsn segment.LSN) Mark {
	if n := marksBefore(s.Marks, lsn); n > 0 {
		return s.Marks[n-1]
	}
	return Mark{s.After, s.First}
}

// mergeMarks returns the marks of both lists in order, and changes neither. Of two at the same record, the newer one counts.
func mergeMarks(older, newer []Mark) []Mark {
	merged := make([]Mark, 0, len(older)+len(newer))
	for _, m := range newer {
		merged = append(append(merged, older[:marksBefore(older, m.After)]...), m)
		older = older[marksBefore(older, m.After+1):]
	}
	return append(merged, older...)
}

// offsetAt returns the offset of the first message from a record on.
func (q *Queue) offsetAt(lsn segment.LSN) (uint64, error) {
	mark := q.StreamState().MarkBefore(lsn)
	n, err := q.lanes.base.Count(mark.After+1, lsn-1)
	return mark.First + uint64(n), err
}

// recordAt returns the record from which on the messages have at least an offset.
func (q *Queue) recordAt(offset uint64) (segment.LSN, error) {
	s := q.StreamState()
	mark, limit := Mark{s.After, s.First}, endOfLog
	for _, m := range s.Marks {
		if m.First > offset {
			limit = m.After + 1
			break
		}
		mark = m
	}
	if offset <= mark.First {
		return mark.After + 1, nil
	}
	lsn, err := q.lanes.base.Skip(mark.After+1, offset-mark.First)
	return min(lsn, limit), err
}

// pass returns the offset of the message that a consumer has just read from the index.
func (r *Reading) pass(s *StreamState, lsn segment.LSN) uint64 {
	if len(s.Marks) > 0 {
		r.offset = max(r.offset, s.MarkBefore(lsn).First)
	}
	r.offset++
	return r.offset - 1
}

// BeginOffsets prepares the stream for a batch that is about to be appended. The append lock is held.
func (q *Queue) BeginOffsets() { q.stream.claimed = q.stream.tail.First }

// ClaimOffset returns the offset for that batch's next message. It is given again unless Appended follows. The append lock is held.
func (q *Queue) ClaimOffset() uint64 {
	q.stream.claimed++
	return q.stream.claimed - 1
}

// Appended says that the log has the stream's next message. The append lock and the state lock are held, and Push follows.
func (q *Queue) Appended(lsn segment.LSN) {
	s := q.stream
	s.tail = Mark{lsn, s.tail.First + 1}
	if s.storeAt == 0 {
		q.agenda.schedule(q) // sets the timer for logging the end
	}
}

// endMoved reports whether the stream has grown since the log was told of its end.
func (s *stream) endMoved() bool { return s.tail.First > s.state.Load().End.First }

// ApplyStream is ChangeStream for a replay, or for a new stream that an undo fills. The state lock is held.
func (q *Queue) ApplyStream(c *StreamState) {
	q.ChangeStream(c)
	if c.After == 0 && len(c.Marks) == 0 {
		return
	}
	if mark := q.StreamState().MarkBefore(endOfLog); mark.After >= q.lanes.base.Last() {
		q.stream.tail = mark
	} else {
		q.stream.tail.After = 0 // count again
	}
}

// nextOffset is offsetAt for a record behind all messages of the stream. It counts only if the last message's offset is not known.
func (q *Queue) nextOffset(lsn segment.LSN) (uint64, error) {
	last := q.lanes.base.Last()
	if mark := q.StreamState().MarkBefore(lsn); mark.After >= last {
		return mark.First, nil
	}
	if tail := q.stream.tail; tail.After == last {
		return tail.First, nil
	}
	return q.offsetAt(lsn)
}

// needsOffset reports whether a replayed message is neither in the index already nor dropped by retention.
func (q *Queue) needsOffset(lsn segment.LSN) bool {
	return lsn > max(q.lanes.base.Last(), q.StreamState().After)
}

// ReplayMessage is Push for a stream in a replay. If the record states no offset, the message gets the next one.
func (q *Queue) ReplayMessage(m Message, offset uint64, stated bool) error {
	if q.needsOffset(m.LSN) {
		next, err := q.nextOffset(m.LSN)
		if err != nil {
			return err
		}
		if stated && offset != next {
			q.ChangeStream(&StreamState{Marks: []Mark{{m.LSN - 1, offset}}})
			next = offset
		}
		q.stream.tail = Mark{m.LSN, next + 1}
	}
	q.Push(m)
	return nil
}

// ReplayLoss leaves a gap for a message that a restore lists and the log no longer has.
func (q *Queue) ReplayLoss(lsn segment.LSN) error {
	s := *q.StreamState()
	if !q.needsOffset(lsn) || s.MarkBefore(lsn+1).After == lsn {
		return nil
	}
	offset, err := q.nextOffset(lsn)
	if err != nil {
		return err
	}
	// Marks behind the last message have no message to count for, so a run of losses needs only one.
	s.Marks = slices.Concat(s.Marks[:marksBefore(s.Marks, q.lanes.base.Last())], []Mark{{lsn, offset + 1}}, s.Marks[marksBefore(s.Marks, lsn):])
	q.stream.state.Store(&s)
	return nil
}

// keepOffsets is called before a stream's messages up to a record are removed. The log states the new first offset in the next record,
// but that one may be damaged.
func (q *Queue) keepOffsets(to segment.LSN) {
	if to <= q.StreamState().After {
		return
	}
	if first, err := q.offsetAt(to + 1); err == nil {
		q.ChangeStream(&StreamState{After: to, First: first})
	}
}

// findTail finds the offset of the next message after a replay.
func (q *Queue) findTail() error {
	last := q.lanes.base.Last()
	if end := q.StreamState().End; end.After > last {
		next, err := q.nextOffset(end.After + 1)
		if err != nil {
			return err
		}
		if next < end.First { // the newest messages are lost
			q.ChangeStream(&StreamState{Marks: []Mark{end}})
		}
	}
	next, err := q.nextOffset(endOfLog)
	q.stream.tail = Mark{max(last, q.StreamState().MarkBefore(endOfLog).After), next}
	return err
}

// MarkLosses adds a mark behind each run of messages that the index has and the log has lost. An index made from the log then gives the
// same offsets, even to messages whose records state none.
func (q *Queue) MarkLosses(inLog func(segment.LSN) bool) error {
	s, entries := q.StreamState(), q.lanes.base.Queue
	r := Reading{place: index.ReadFrom(s.After + 1), offset: s.First}
	var marks []Mark
	for inRun := false; ; {
		lsn, _, ok := entries.Read(&r.place, endOfLog)
		if !ok {
			break
		}
		offset, lost := r.pass(s, lsn), !inLog(lsn)
		if lost && inRun {
			marks = marks[:len(marks)-1]
		}
		if inRun = lost; lost {
			marks = append(marks, Mark{lsn, offset + 1})
		}
	}
	q.ChangeStream(&StreamState{Marks: marks})
	return entries.Err()
}
