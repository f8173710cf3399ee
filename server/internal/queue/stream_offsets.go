package queue

import (
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// An offset names one message for ever. The message's record states it, but the index does not: there, offsets are counted from the nearest
// mark. A stream has a mark for its first message, and one after each place where messages were lost. A replay makes those when a record
// states an offset that differs from the count; checkpoints and topology snapshots keep them.
//
// No later message reveals the loss of the newest ones, so the stream's end is logged too: see StreamState.End.

// Mark says that the first message after the record After has the offset First.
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
func (s *Stream) offsetAt(lsn segment.LSN) (uint64, error) {
	mark := s.State().MarkBefore(lsn)
	n, err := s.entries.Count(mark.After+1, lsn-1)
	return mark.First + uint64(n), err
}

// recordAt returns the first record that may have a message with at least the given offset.
func (s *Stream) recordAt(offset uint64) (segment.LSN, error) {
	state := s.State()
	mark, limit := Mark{state.After, state.First}, endOfLog
	for _, m := range state.Marks {
		if m.First > offset {
			limit = m.After + 1
			break
		}
		mark = m
	}
	if offset <= mark.First {
		return mark.After + 1, nil
	}
	lsn, err := s.entries.Skip(mark.After+1, offset-mark.First)
	return min(lsn, limit), err
}

// step passes the next message in the index, or the next record if the reading takes whole ones. lsn is 0 if there is none up to end.
func (s *Stream) step(r *Reading, end segment.LSN) (lsn segment.LSN, size uint32, at offsetRange) {
	if r.isCold {
		return s.stepCold(r)
	}
	lsn, size, messages := s.entries.ReadMessages(&r.place, end, r.whole)
	if state := s.State(); len(state.Marks) > 0 && messages > 0 {
		r.offset = max(r.offset, state.MarkBefore(lsn).First)
	}
	at = offsetRange{r.offset, r.offset + uint64(messages)}
	r.offset = at.end
	return lsn, size, at
}

// BeginOffsets prepares the stream for a batch that is about to be appended. The append lock is held.
func (s *Stream) BeginOffsets() { s.claimed = s.tail.First }

// ClaimOffset returns the offset for that batch's next record, which holds more messages besides its first. The offset is reused unless
// Appended follows. The append lock is held.
func (s *Stream) ClaimOffset(more uint16) uint64 {
	first := s.claimed
	s.claimed += 1 + uint64(more)
	return first
}

// Appended advances the tail past a logged message. The caller holds the append lock and the state lock, and calls Push next.
func (s *Stream) Appended(lsn segment.LSN, more uint16) {
	s.tail = Mark{lsn, s.tail.First + 1 + uint64(more)}
	if s.storeAt == 0 {
		s.q.agenda.schedule(s.q) // sets the timer for logging the end
	}
}

// SkipAhead returns the change that gives the messages after a record offsets which no lost record can have used. now is in ms.
func (s *Stream) SkipAhead(after segment.LSN, now int64) *StreamState {
	next := Mark{after, BeyondLost(s.tail.First, now)}
	return &StreamState{Marks: []Mark{next}, End: next}
}

// BeyondLost returns where a count continues after a rewind has taken it back to next. now is in ms.
//
// It continues at the time in microseconds. A fixed step would not do: two restores of one backup would both take it, and so use the same
// offsets. The time is ahead of every stream that has averaged less than a million messages a second since it last skipped. It also stays
// below 2^53, up to which JSON and JavaScript are exact.
func BeyondLost(next uint64, now int64) uint64 {
	const step = 1 << 32 // for a clock that is behind
	if micros := uint64(max(now, 0)) * 1000; micros > next {
		return micros
	}
	return next + step
}

// endMoved reports whether the stream has grown since its end was logged.
func (s *Stream) endMoved() bool { return s.tail.First > s.state.Load().End.First }

// Apply is Change for a replay, or for a new stream that an undo fills. The state lock is held.
func (s *Stream) Apply(c *StreamState) {
	s.Change(c)
	if c.After == 0 && len(c.Marks) == 0 {
		return
	}
	if mark := s.State().MarkBefore(endOfLog); mark.After >= s.entries.Last() {
		s.tail = mark
	} else {
		s.tail.After = 0 // count again
	}
}

// nextOffset is offsetAt for a record after all messages of the stream. It counts only if the last message's offset is not known.
func (s *Stream) nextOffset(lsn segment.LSN) (uint64, error) {
	last := s.entries.Last()
	if mark := s.State().MarkBefore(lsn); mark.After >= last {
		return mark.First, nil
	}
	if tail := s.tail; tail.After == last {
		return tail.First, nil
	}
	return s.offsetAt(lsn)
}

// needsOffset reports whether a replayed message is neither in the index already nor dropped by retention.
func (s *Stream) needsOffset(lsn segment.LSN) bool {
	return lsn > max(s.entries.Last(), s.State().After)
}

// ReplayMessage is Push for a stream in a replay. If the record states no offset, the message gets the next one.
func (s *Stream) ReplayMessage(m Message, more uint16, offset uint64, stated bool) error {
	if s.needsOffset(m.LSN) {
		next, err := s.nextOffset(m.LSN)
		if err != nil {
			return err
		}
		if stated && offset != next {
			s.Change(&StreamState{Marks: []Mark{{m.LSN - 1, offset}}})
			next = offset
		}
		s.tail = Mark{m.LSN, next + 1 + uint64(more)}
	}
	isNew := m.LSN > s.entries.Last()
	s.q.Push(m)
	if isNew {
		s.Bundled(m.LSN, more)
	}
	return nil
}

// ReplayLoss leaves a gap for a message that a restore lists and the log no longer has.
func (s *Stream) ReplayLoss(lsn segment.LSN, more uint16) error {
	state := *s.State()
	if !s.needsOffset(lsn) || state.MarkBefore(lsn+1).After == lsn {
		return nil
	}
	offset, err := s.nextOffset(lsn)
	if err != nil {
		return err
	}
	// Marks after the last message apply to no message, so a run of losses needs only one.
	kept := state.Marks[:marksBefore(state.Marks, s.entries.Last())]
	state.Marks = slices.Concat(kept, []Mark{{lsn, offset + 1 + uint64(more)}}, state.Marks[marksBefore(state.Marks, lsn):])
	s.state.Store(&state)
	return nil
}

// keepOffsets is called before a stream's messages up to a record are removed. The log states the new first offset in the next record,
// but that one may be damaged.
func (s *Stream) keepOffsets(to segment.LSN) {
	if to <= s.State().After {
		return
	}
	if first, err := s.offsetAt(to + 1); err == nil {
		s.Change(&StreamState{After: to, First: first})
	}
}

// findTail finds the offset of the next message after a replay.
func (s *Stream) findTail() error {
	last := s.entries.Last()
	if end := s.State().End; end.After > last {
		next, err := s.nextOffset(end.After + 1)
		if err != nil {
			return err
		}
		if next < end.First { // the newest messages are lost
			s.Change(&StreamState{Marks: []Mark{end}})
		}
	}
	next, err := s.nextOffset(endOfLog)
	s.tail = Mark{max(last, s.State().MarkBefore(endOfLog).After), next}
	return err
}

// MarkLosses adds a mark after each run of messages that the index has and the log has lost. An index made from the log then gives the same
// offsets, even to messages whose records state none.
func (s *Stream) MarkLosses(inLog func(segment.LSN) bool) error {
	state := s.State()
	r := Reading{position: position{place: index.ReadFrom(state.After + 1), offset: state.First}, whole: true}
	var marks []Mark
	for inRun := false; ; {
		lsn, _, at := s.step(&r, endOfLog)
		if lsn == 0 {
			break
		}
		lost := !inLog(lsn)
		if lost && inRun {
			marks = marks[:len(marks)-1]
		}
		if inRun = lost; lost {
			marks = append(marks, Mark{lsn, at.end})
		}
	}
	s.Change(&StreamState{Marks: marks})
	return s.entries.Err()
}
