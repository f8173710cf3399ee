package queue

import (
	"cmp"
	"maps"
	"slices"
)

// ForgottenPlace is the offset that takes a consumer's place away.
const ForgottenPlace = ^uint64(0)

// placesEvery is how long the log knows nothing of the places that consumers have reached, in ms: so much may be delivered again after a
// crash. When a subscription ends it is told at once.
const placesEvery = 1000

// toldSoon: the journal has been asked to take the places.
const toldSoon = -1

// mostPlaces is how many consumers' places a stream remembers. Beyond it those go that are furthest behind: many clients make a new tag for
// each subscription. The places of subscribed consumers always stay.
const mostPlaces = 1000

// Enrol gives a new consumer's tag a place at the end of the stream, unless the tag has one or the stream will refuse the consumer. It
// reports whether the log lacks the tag's place; the journal then writes it next.
func (s *Stream) Enrol(c *Consumer) (unlogged bool) {
	if c.Session.limit > 0 {
		return false
	}
	if _, ok := s.placeOf(c.Tag); !ok {
		if s.fresh == nil {
			s.fresh = make(map[string]uint64)
		}
		s.fresh[c.Tag] = s.tail.First
	} else if _, logged := s.State().Places[c.Tag]; logged {
		return false
	}
	s.q.agenda.note(s.q)
	return true
}

// placeOf is where the next consumer of a tag goes on. The log may not know it yet.
func (s *Stream) placeOf(tag string) (at uint64, ok bool) {
	for _, c := range slices.Backward(s.moved) {
		if c.Tag == tag && c.Reading.left {
			return c.Reading.resumes, true
		}
		if c.Tag == tag {
			return c.nextPlace(), true
		}
	}
	if at, ok = s.fresh[tag]; ok {
		return at, true
	}
	if at, ok = s.told[tag]; !ok {
		at, ok = s.State().Places[tag]
	}
	return at, ok && at != ForgottenPlace
}

// nextPlace is the offset from which on a consumer has not settled all: where the next of its tag goes on.
func (c *Consumer) nextPlace() uint64 {
	r := c.Reading
	at := r.offset
	if u, ok := c.Session.held.first(c); ok {
		at = uint64(u.entry.position)
	} else if len(r.offsets) > 0 {
		at = r.offsets[0]
	}
	if r.givenBack > 0 {
		return min(at, r.givenBack-1)
	}
	return at
}

// unsubscribe notes the place of a consumer whose subscription ends, before its channel gives back what it holds.
func (s *Stream) unsubscribe(c *Consumer) {
	r := c.Reading
	gone := func(other *Consumer) bool { return other == c }
	s.able, s.ended = slices.DeleteFunc(s.able, gone), slices.DeleteFunc(s.ended, gone)
	if r.left = true; r.settled {
		r.resumes = c.nextPlace()
		s.notePlace(c)
		s.q.agenda.note(s.q)
	}
}

func (s *Stream) notePlace(c *Consumer) {
	if !c.Reading.moved {
		c.Reading.moved = true
		s.moved = append(s.moved, c)
	}
}

func (s *Stream) placesMoved() bool { return len(s.moved) > 0 }

// TakePlaces returns the places that consumers have reached since the last call, and the stream's end, for the log; nil if there is
// nothing new. When the log has them Change follows.
func (s *Stream) TakePlaces() *StreamState {
	if s == nil || s.q.deleted {
		return nil
	}
	s.told = nil
	known, places := s.state.Load().Places, make(map[string]uint64, len(s.moved))
	maps.Copy(places, s.fresh)
	for _, c := range s.moved {
		r := c.Reading
		at := r.resumes
		if !r.left {
			at = c.nextPlace()
		}
		r.moved = false
		if before, ok := known[c.Tag]; !ok || before != at {
			places[c.Tag] = at
		}
	}
	clear(s.moved)
	s.moved, s.storeAt = s.moved[:0], 0
	s.q.agenda.setTimer(s.q)
	if len(places) == 0 && !s.endMoved() {
		return nil
	}
	s.dropPlaces(known, places)
	s.told, s.fresh = places, nil
	return &StreamState{End: s.tail, Places: places}
}

// dropPlaces adds to changed places which others are to be forgotten for them.
func (s *Stream) dropPlaces(known, changed map[string]uint64) {
	if len(known)+len(changed) <= mostPlaces {
		return
	}
	all := make(map[string]uint64, len(known)+len(changed))
	maps.Copy(all, known)
	maps.Copy(all, changed)
	excess := max(0, len(all)-mostPlaces)
	for tag := range s.fresh { // about to subscribe
		delete(all, tag)
	}
	for c := range s.q.consumers.each {
		if c.Reading.Remembered {
			delete(all, c.Tag)
		}
	}
	tags := slices.SortedFunc(maps.Keys(all), func(a, b string) int { return cmp.Or(cmp.Compare(all[a], all[b]), cmp.Compare(a, b)) })
	for _, tag := range tags[:min(excess, len(tags))] {
		changed[tag] = ForgottenPlace
	}
}
