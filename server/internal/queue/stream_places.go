package queue

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// ForgottenPlace is the offset that deletes a stored place.
const ForgottenPlace = ^uint64(0)

// placesInterval is how often places are logged, in ms. It bounds redelivery after a crash. A cancel logs the place at once.
const placesInterval = 1000

// storeRequested in Stream.storeAt means that the journal writer is about to take the places.
const storeRequested = -1

// MaxPlaces bounds a stream's stored places. A new tag is refused beyond it, because a consumer whose place is forgotten skips messages.
const MaxPlaces = 20_000

// MaxRandomPlaces bounds the places of random tags, which some libraries make for each subscription. The lowest offsets are dropped first,
// but never those of subscribed consumers. They are stored at all because a library may reuse its tag when it reconnects.
const MaxRandomPlaces = 1000

// isRandomTag recognizes the tags that pika and aio-pika make if the application gives none: ctag, the channel, a dot and 32 hex digits.
func isRandomTag(tag string) bool {
	channel, random, _ := strings.Cut(tag, ".")
	return len(random) == 32 && strings.TrimRight(channel, "0123456789") == "ctag" && strings.TrimLeft(random, "0123456789abcdef") == ""
}

// HasRoomForTag reports whether the stream has a place for a tag, or may add one.
func (s *Stream) HasRoomForTag(tag string) bool {
	_, known := s.placeOf(tag)
	return known || len(s.State().Places)+len(s.enrolled) < MaxPlaces
}

// Enrol gives a new consumer's tag a place at the end of the stream, unless the tag has one or the stream will refuse the consumer. It
// reports whether the log lacks the tag's place; the journal then writes it next.
func (s *Stream) Enrol(c *Consumer) (unlogged bool) {
	if c.Session.limit > 0 {
		return false
	}
	if _, ok := s.placeOf(c.Tag); !ok {
		if s.enrolled == nil {
			s.enrolled = make(map[string]uint64)
		}
		s.enrolled[c.Tag] = s.tail.First
	} else if _, logged := s.State().Places[c.Tag]; logged {
		return false
	}
	s.q.agenda.scheduleJournal(s.q)
	return true
}

// placeOf returns the offset at which a consumer with this tag resumes. It may not be logged yet.
func (s *Stream) placeOf(tag string) (at uint64, ok bool) {
	for _, c := range slices.Backward(s.moved) {
		if c.Tag == tag && c.Reading.cancelled {
			return c.Reading.resumeAt, true
		}
		if c.Tag == tag {
			return c.nextPlace(), true
		}
	}
	if at, ok = s.enrolled[tag]; ok {
		return at, at != ForgottenPlace
	}
	if at, ok = s.logging[tag]; !ok {
		at, ok = s.State().Places[tag]
	}
	return at, ok && at != ForgottenPlace
}

// nextPlace returns the first offset that the consumer has not finished. The next consumer with its tag resumes there.
func (c *Consumer) nextPlace() uint64 {
	r := c.Reading
	at := r.offset
	if u, ok := c.Session.unacked.first(c); ok {
		at = uint64(u.entry.position)
	} else if len(r.offsets) > 0 {
		at = r.offsets[0].first
	}
	if r.firstRequeued > 0 {
		return min(at, r.firstRequeued-1)
	}
	return at
}

// unsubscribe removes a cancelled consumer, and notes its place before the channel requeues its deliveries.
func (s *Stream) unsubscribe(c *Consumer) {
	r := c.Reading
	gone := func(other *Consumer) bool { return other == c }
	s.runnable, s.atEnd = slices.DeleteFunc(s.runnable, gone), slices.DeleteFunc(s.atEnd, gone)
	r.stopCold()
	if r.cancelled = true; r.settled {
		r.resumeAt = c.nextPlace()
		s.notePlace(c)
		s.q.agenda.scheduleJournal(s.q)
	}
}

func (s *Stream) notePlace(c *Consumer) {
	if !c.Reading.moved {
		c.Reading.moved = true
		s.moved = append(s.moved, c)
	}
}

func (s *Stream) placesMoved() bool { return len(s.moved)+len(s.storing) > 0 }

// TakePlaces returns the changed places and the stream's end for the log, or nil if there is nothing new or s is nil. The caller calls
// Change once they are logged.
func (s *Stream) TakePlaces() *StreamState {
	if s == nil || s.q.deleted {
		return nil
	}
	s.logging, s.loggingStored, s.storing = nil, s.storing, nil
	s.loggingUnstored, s.unstoring = s.unstoring, nil
	known, places := s.state.Load().Places, make(map[string]uint64, len(s.moved))
	maps.Copy(places, s.enrolled)
	for _, c := range s.moved {
		r := c.Reading
		at := r.resumeAt
		if !r.cancelled {
			at = c.nextPlace()
		}
		r.moved = false
		if before, ok := known[c.Tag]; !ok || before != at || len(s.enrolled) > 0 { // an operator may just have set it
			places[c.Tag] = at
		}
	}
	clear(s.moved)
	s.moved, s.storeAt = s.moved[:0], 0
	s.q.agenda.setTimer(s.q)
	if len(places)+len(s.loggingStored)+len(s.loggingUnstored) == 0 && !s.endMoved() {
		return nil
	}
	evicts := s.dropPlaces(known, places)
	s.logging, s.enrolled = places, nil
	return &StreamState{End: s.tail, Places: places, Stored: s.loggingStored, Unstored: slices.Sorted(maps.Keys(s.loggingUnstored)), EvictsPlaces: evicts}
}

// dropPlaces adds a ForgottenPlace to changed for each place beyond MaxRandomPlaces, and reports whether there was one.
func (s *Stream) dropPlaces(known, changed map[string]uint64) bool {
	if len(s.enrolled) == 0 || len(known)+len(changed) <= MaxRandomPlaces {
		return false
	}
	all := make(map[string]uint64, len(known)+len(changed))
	maps.Copy(all, known)
	maps.Copy(all, changed)
	maps.DeleteFunc(all, func(tag string, at uint64) bool { return at == ForgottenPlace || !isRandomTag(tag) })
	excess := max(0, len(all)-MaxRandomPlaces)
	for tag := range s.enrolled { // about to subscribe
		delete(all, tag)
	}
	for c := range s.q.consumers.each {
		if c.Reading.Remembered {
			delete(all, c.Tag)
		}
	}
	tags := slices.SortedFunc(maps.Keys(all), func(a, b string) int { return cmp.Or(cmp.Compare(all[a], all[b]), cmp.Compare(a, b)) })
	tags = tags[:min(excess, len(tags))]
	for _, tag := range tags {
		changed[tag] = ForgottenPlace
	}
	return len(tags) > 0
}
