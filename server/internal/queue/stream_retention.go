package queue

import "github.com/millrace-mq/millrace/segment"

// A stream gives up its oldest messages a segment at a time (LEN-06): as many as have Rules.SegmentBytes together, never the last of
// them. It does so when it has more than Rules.MaxBytes, or when all of the segment are older than Rules.MaxAge. How old they are
// stands in the log, which is read without the state lock; so somebody else looks, and has the log say that they are gone.

// checkRetention has the oldest messages looked at if they may have to go.
func (s *Stream) checkRetention(now int64) {
	r := s.q.rules
	if s.shedding || s.entries.LiveBytes() < r.SegmentBytes {
		return
	}
	came := s.entries.Last() != s.examined
	if came && (r.MaxBytes >= 0 && s.entries.LiveBytes() > r.MaxBytes || r.MaxAge > 0 && s.agesAt == 0) || s.agesAt != 0 && s.agesAt <= now {
		s.shedding = true
		s.q.agenda.shedding = append(s.q.agenda.shedding, s.q)
	}
}

// TakeShedding returns a stream whose oldest messages should be looked at, nil if there is none. Examined must follow.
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
	After  *StreamState // what the log is to say when it is gone
	Over   bool         // the stream is too long
	MaxAge int64        // else the segment goes when its last message is so old, in ms
}

// OldestSegment returns the segment that goes next; false if none does.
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
	state := s.State()
	head, _ := s.entries.Head() // not behind s.After if the record of an earlier removal was lost
	after := max(to, state.After)
	first, err := s.offsetAt(after + 1)
	shed.From, shed.To, shed.After = min(head, state.After+1), to, &StreamState{After: after, First: first}
	return shed, err == nil
}

// Examined says that the stream's oldest messages have been looked at, and when they will be too old, in ms; 0 if that is not known.
func (s *Stream) Examined(agesAt int64) {
	s.shedding, s.examined, s.agesAt = false, s.entries.Last(), agesAt
	s.q.agenda.setTimer(s.q)
}

// tick does what the stream's timer was set for.
func (s *Stream) tick(now int64) {
	if s.storeAt > 0 && s.storeAt <= now {
		s.storeAt = toldSoon
		s.q.agenda.note(s.q)
	}
	s.checkRetention(now)
}

// nextTime is when the stream wants to be looked at again, 0 for never.
func (s *Stream) nextTime() int64 {
	if s.shedding {
		return max(s.storeAt, 0)
	}
	return earlier(max(s.storeAt, 0), s.agesAt)
}

// resetRetention makes the next dispatch check the retention limits, which may have changed.
func (s *Stream) resetRetention() { s.examined, s.agesAt = 0, 0 }
