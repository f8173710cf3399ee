package queue

import (
	"math"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
)

// Parts is a snapshot of the cold and the local part of a stream. Bytes count as max-length-bytes does.
type Parts struct {
	ColdMessages, LocalMessages int
	ColdBytes, LocalBytes       int64
	Pending                     int64 // local bytes that wait for their upload
	First, FirstLocal           uint64
	ColdSince                   int64 // no cold message is older, in ms
}

// Parts returns nil unless the stream has local-bytes or a cold part. s may be nil. The state lock is held.
func (s *Stream) Parts() *Parts {
	if s == nil || !s.tiering.inUse() {
		return nil
	}
	q, t, state := s.q, &s.tiering, s.State()
	p := &Parts{LocalMessages: q.Ready(), LocalBytes: t.LocalBytes(), First: state.Oldest(), FirstLocal: state.First}
	if messages, bytes := state.Cold.Size(); messages > 0 {
		p.ColdMessages, p.ColdBytes, p.ColdSince = int(messages), bytes, state.Cold.First.Time
	}
	if q.rules.LocalBytes >= 0 {
		p.Pending = t.Pending()
	}
	return p
}

// Cold returns the size of the cold part. p may be nil.
func (p *Parts) Cold() (messages int, bytes int64) {
	if p == nil {
		return 0, 0
	}
	return p.ColdMessages, p.ColdBytes
}

// BeginsCold reports whether the stream's oldest message has left the disks. p may be nil.
func (p *Parts) BeginsCold() bool { return p != nil && p.ColdMessages > 0 }

// ColdMessages returns the number of messages that only the bucket has. s may be nil.
func (s *Stream) ColdMessages() int {
	if s == nil {
		return 0
	}
	messages, _ := s.State().Cold.Size()
	return int(messages)
}

// CountColdRemoved counts the cold messages that retention has removed, given their number before. The state lock is held.
func (s *Stream) CountColdRemoved(before int, cause segment.RemovalCause) {
	if n := before - s.ColdMessages(); n > 0 {
		s.q.stats.changing()
		s.q.stats.countRemoved(n, cause)
	}
}

// coldOlderThan estimates how many cold messages arrived up to a time in ms, and returns an upper bound. The log knows only the times at
// which the runs end, so the estimate assumes an even rate within a run.
func coldOlderThan(part *cold.Part, t int64) (about, most int) {
	all, _ := part.Size()
	if all == 0 || t < part.First.Time {
		return 0, 0
	}
	from := part.First
	for _, run := range part.Runs {
		if end := run.End; t < end.Time {
			share := float64(t-from.Time) / float64(end.Time-from.Time)
			passed := from.Messages + max(int64(math.Ceil(share*float64(end.Messages-from.Messages))), 1)
			return int(min(passed-part.First.Messages, all)), int(min(end.Messages-part.First.Messages, all))
		}
		from = run.End
	}
	return int(all), int(all)
}
