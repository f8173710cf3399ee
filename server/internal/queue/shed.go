package queue

import "github.com/millrace-mq/millrace/segment"

// A stream gives up its oldest messages a segment at a time (LEN-06): as many as have Rules.SegmentBytes together, never the last of
// them. It does so when it has more than Rules.MaxBytes, or when all of the segment are older than Rules.MaxAge. How old they are
// stands in the log, which is read without the state lock; so somebody else looks, and has the log say that they are gone.

// examine has the oldest messages looked at if they may have to go.
func (q *Queue) examine(now int64) {
	s, r, entries := q.stream, q.rules, q.lanes.base.Queue
	if s.shedding || entries.LiveBytes() < r.SegmentBytes {
		return
	}
	came := entries.Last() != s.examined
	if came && (r.MaxBytes >= 0 && entries.LiveBytes() > r.MaxBytes || r.MaxAge > 0 && s.agesAt == 0) || s.agesAt != 0 && s.agesAt <= now {
		s.shedding = true
		q.agenda.shedding = append(q.agenda.shedding, q)
	}
}

// TakeShedding returns a stream whose oldest messages should be looked at, nil if there is none. Examined must follow.
func (a *Agenda) TakeShedding() *Queue {
	if len(a.shedding) == 0 {
		return nil
	}
	q := a.shedding[0]
	a.shedding = append(a.shedding[:0], a.shedding[1:]...)
	return q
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
func (q *Queue) OldestSegment() (shed Shed, ok bool) {
	entries, r := q.lanes.base.Queue, q.rules
	shed.MaxAge = r.MaxAge
	shed.Over = r.MaxBytes >= 0 && entries.LiveBytes() > r.MaxBytes
	if q.deleted || !shed.Over && r.MaxAge <= 0 {
		return shed, false
	}
	to, ok, err := entries.Prefix(r.SegmentBytes)
	if err != nil || !ok {
		return shed, false
	}
	s := q.StreamState()
	head, _ := entries.Head() // not behind s.After if the record of an earlier removal was lost
	after := max(to, s.After)
	first, err := q.offsetAt(after + 1)
	shed.From, shed.To, shed.After = min(head, s.After+1), to, &StreamState{After: after, First: first}
	return shed, err == nil
}

// Examined says that the stream's oldest messages have been looked at, and when they will be too old, in ms; 0 if that is not known.
func (q *Queue) Examined(agesAt int64) {
	s := q.stream
	s.shedding, s.examined, s.agesAt = false, q.lanes.base.Last(), agesAt
	q.agenda.setTimer(q)
}

// tickStream does what the stream's timer was set for.
func (q *Queue) tickStream(now int64) {
	if s := q.stream; s.storeAt > 0 && s.storeAt <= now {
		s.storeAt = toldSoon
		q.agenda.note(q)
	}
	q.examine(now)
}

// nextTime is when the stream wants to be looked at again, 0 for never.
func (s *stream) nextTime() int64 {
	switch {
	case s.shedding || s.agesAt == 0:
		return max(s.storeAt, 0)
	case s.storeAt <= 0:
		return s.agesAt
	}
	return min(s.storeAt, s.agesAt)
}
