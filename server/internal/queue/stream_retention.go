package queue

import "github.com/millrace-mq/millrace/segment"

// Retention removes a stream's oldest messages in segments of Rules.SegmentBytes, but never the last segment (LEN-06). A segment goes when
// the stream exceeds Rules.MaxBytes, or when all its messages are older than Rules.MaxAge. Only the log has their age, so the broker reads
// it without the state lock, and then logs the removal.

// CountsOverhead reports whether the message in a record adds its overhead to the size of a stream, so that a limit bounds the disk space.
// Older versions counted only bodies. Their messages keep that size, or an upgrade would remove them.
func CountsOverhead(d *Declaration, s *StreamState, lsn segment.LSN) bool {
	return d.CountsHeaders || s.HeadersAfter != 0 && lsn > s.HeadersAfter
}

// checkRetention lists the stream for TakeShedding if its oldest segment may have to be removed.
func (s *Stream) checkRetention(now int64) {
	s.tiering.check(now)
	r := s.q.rules
	if s.shedding || s.entries.LiveBytes() < r.SegmentBytes {
		return
	}
	grown := s.entries.Last() != s.examined
	if grown && (r.MaxBytes >= 0 && s.entries.LiveBytes() > r.MaxBytes || r.MaxAge > 0 && s.expiresAt == 0) || s.expiresAt != 0 && s.expiresAt <= now {
		s.shedding = true
		s.q.agenda.shedding = append(s.q.agenda.shedding, s.q)
	}
}

// HasShedding reports whether TakeShedding has a stream.
func (a *Agenda) HasShedding() bool { return len(a.shedding) > 0 }

// TakeShedding returns a stream that needs a retention check, or nil. [Stream.Examined] must follow.
func (a *Agenda) TakeShedding() *Queue {
	if len(a.shedding) == 0 {
		return nil
	}
	return takeFirst(&a.shedding)
}

// Shed is the oldest segment of a stream.
type Shed struct {
	From   segment.LSN  // no message lies before it
	To     segment.LSN  // its last message
	After  *StreamState // the change to log with its removal
	Over   bool         // the stream is too long
	Cold   bool         // the messages stay in the cold part
	MaxAge int64        // otherwise it is removed when its last message reaches this age, in ms
}

// OldestSegment returns the next segment that retention may remove, if there is one.
func (s *Stream) OldestSegment() (shed Shed, ok bool) {
	r := s.q.rules
	shed.MaxAge = r.MaxAge
	shed.Over = r.MaxBytes >= 0 && s.entries.LiveBytes() > r.MaxBytes
	if s.q.deleted || !shed.Over && r.MaxAge <= 0 {
		return shed, false
	}
	to, ok, err := s.entries.Prefix(r.SegmentBytes)
	if err != nil || !ok {
		return shed, false
	}
	return s.shedUpTo(shed, to)
}

// OlderThan returns all messages before a record, if there are any, even those of the last segment.
func (s *Stream) OlderThan(lsn segment.LSN) (_ Shed, ok bool) {
	if head, found := s.entries.Head(); s.q.deleted || !found || head >= lsn {
		return Shed{}, false
	}
	return s.shedUpTo(Shed{}, min(lsn-1, s.entries.Last()))
}

func (s *Stream) shedUpTo(shed Shed, to segment.LSN) (_ Shed, ok bool) {
	state := s.State()
	head, _ := s.entries.Head() // at or before state.After if the record of an earlier removal was lost
	after := max(to, state.After)
	first, err := s.offsetAt(after + 1)
	shed.From, shed.To, shed.After = min(head, state.After+1), to, &StreamState{After: after, First: first}
	return shed, err == nil && s.tiering.noteShed(&shed) == nil
}

// Examined ends a retention check. expiresAt is when the oldest segment expires, in ms, or 0 if that is unknown.
func (s *Stream) Examined(expiresAt int64) {
	s.shedding, s.examined, s.expiresAt = false, s.entries.Last(), expiresAt
	s.q.agenda.setTimer(s.q)
}

// tick handles the stream's timer.
func (s *Stream) tick(now int64) {
	if s.storeAt > 0 && s.storeAt <= now {
		s.storeAt = storeRequested
		s.q.agenda.scheduleJournal(s.q)
	}
	s.checkRetention(now)
}

// nextTime returns when the stream's timer must fire, or 0 for never.
func (s *Stream) nextTime() int64 {
	next := earlier(max(s.storeAt, 0), s.tiering.nextTime())
	if s.shedding {
		return next
	}
	return earlier(next, s.expiresAt)
}

// resetRetention makes the next dispatch check the retention limits, which may have changed.
func (s *Stream) resetRetention() {
	s.examined, s.expiresAt = 0, 0
	s.tiering.reset()
}
