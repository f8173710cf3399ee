package queue

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Missed says that retention removed messages before a consumer got them.
type Missed struct {
	Consumer string
	From     uint64 // the first offset that it missed
	at       int64  // when it last skipped any, in ms
}

// A stream remembers the last maxMissed consumers that skipped messages, for missedFor ms.
const (
	maxMissed = 8
	missedFor = 24 * 60 * 60 * 1000
)

// nextOffset returns the offset of the first message that the consumer may still want.
func (r *Reading) nextOffset() uint64 {
	if len(r.offsets) > 0 {
		return r.offsets[0].first
	}
	return r.offset
}

// resumesAt returns the offset that a new consumer has asked to continue from. Clients also use 0 to ask for the oldest message.
func (r *Reading) resumesAt() (offset uint64, ok bool) {
	if r.Rewinds { // a shovel asks for the last message that it has had
		return r.Offset + 1, r.Start == StartOffset
	}
	return r.Offset, r.Start == StartOffset && (r.Offset > 0 || r.Remembered)
}

// StreamName returns the name by which operators know a stream's consumer.
func (c *Consumer) StreamName() string {
	if c.Chunks {
		return cmp.Or(c.Link.(ChunkLink).Name(), c.Tag)
	}
	return c.Tag
}

// passRemoved moves a consumer past the messages that retention has removed, and notes if it has missed any. ready is false if the
// consumer must wait in the cold part.
func (s *Stream) passRemoved(c *Consumer, now int64) (ready bool, err error) {
	r, state := c.Reading, s.State()
	if from := r.missesFrom(); from < state.First && from < state.Oldest() && !r.cold.seeks {
		m := Missed{c.StreamName(), from, now}
		if i := slices.IndexFunc(s.missed, func(old Missed) bool { return old.Consumer == m.Consumer }); i >= 0 {
			if now-s.missed[i].at < missedFor {
				m.From = min(from, s.missed[i].From)
			}
			s.missed = slices.Delete(s.missed, i, i+1)
		}
		s.missed, r.startsLate = append(s.missed[max(len(s.missed)+1-maxMissed, 0):], m), false
	}
	if state.Cold != nil {
		if ready, err = s.findSide(c); !ready || err != nil || r.isCold {
			return ready, err
		}
	}
	if r.place.Next() > state.After {
		return true, nil
	}
	return true, s.moveTo(r, state.After+1)
}

// missesFrom is nextOffset, except for a new consumer whose start had been removed.
func (r *Reading) missesFrom() uint64 {
	if r.startsLate {
		offset, _ := r.resumesAt()
		return offset
	}
	return r.nextOffset()
}

// Missed returns the consumers that have recently skipped removed messages, or will with their next delivery. A name may occur twice.
func (s *Stream) Missed(now int64) []Missed {
	all := slices.DeleteFunc(slices.Clone(s.missed), func(m Missed) bool { return now-m.at >= missedFor })
	for c := range s.q.consumers.each {
		if from := c.Reading.missesFrom(); from < s.State().Oldest() && !c.Reading.cold.seeks {
			all = append(all, Missed{Consumer: c.StreamName(), From: from})
		}
	}
	return all
}

// ConsumerLag returns how many messages the slowest consumer has yet to get. It is 0 if s is nil, or the index cannot be read.
func (s *Stream) ConsumerLag() uint64 {
	if s == nil {
		return 0
	}
	slowest := s.tail.First
	for c := range s.q.consumers.each {
		slowest = min(slowest, c.Reading.nextOffset())
	}
	lag, _ := s.Lag(slowest) // the consumers report a failed read
	return lag
}

// UnreadFrom returns the oldest record that a consumer may have yet to get, or the highest LSN if all have reached the end. It is 0 if s is
// nil or has no consumer.
func (s *Stream) UnreadFrom() segment.LSN {
	if s == nil || s.q.consumers.len() == 0 {
		return 0
	}
	oldest := ^segment.LSN(0)
	for c := range s.q.consumers.each {
		switch r := c.Reading; {
		case r.isCold:
			return 0
		case len(r.chosen) > 0:
			oldest = min(oldest, r.chosen[0].LSN)
		case r.place.Next() <= s.entries.Last():
			oldest = min(oldest, r.place.Next())
		}
	}
	return oldest
}

// LogStored has the journal write the stored offsets next, instead of within a second.
func (s *Stream) LogStored() { s.q.agenda.scheduleJournal(s.q) }
