package queue

import "maps"

// Clients of the stream protocol store offsets under names of their choice. These are logged with the places, but the
// broker resumes no consumer from them.

// MaxStoredOffsets bounds the names of a stream's stored offsets. A new name is refused beyond it.
const MaxStoredOffsets = 20_000

// storedWith returns the stored offsets after a change. It does not modify them.
func storedWith(stored map[string]uint64, c *StreamState) map[string]uint64 {
	if len(c.Stored)+len(c.Unstored) == 0 {
		return stored
	}
	next := maps.Clone(stored)
	if next == nil {
		next = make(map[string]uint64, len(c.Stored))
	}
	maps.Copy(next, c.Stored)
	for _, name := range c.Unstored {
		delete(next, name)
	}
	if len(c.Unstored) > 0 { // a map and its clones never shrink
		next = maps.Collect(maps.All(next))
	}
	return next
}

// Store stores an offset. It returns false if the name is new and the stream has no room for it. A new name is logged at once.
func (s *Stream) Store(name string, offset uint64) bool {
	if _, known := s.Stored(name); !known {
		if max(len(s.State().Stored), len(s.storing)) >= MaxStoredOffsets { // each connection may add one name that is not logged yet
			return false
		}
		s.q.agenda.scheduleJournal(s.q)
	}
	if s.storing == nil {
		s.storing = make(map[string]uint64)
	}
	s.storing[name] = offset
	delete(s.unstoring, name)
	s.q.agenda.schedule(s.q) // sets the timer for logging it
	return true
}

// Stored returns a stored offset, which may not be logged yet.
func (s *Stream) Stored(name string) (offset uint64, ok bool) {
	if _, again := s.storing[name]; !again && (s.unstoring[name] || s.loggingUnstored[name]) {
		return 0, false
	}
	for _, offsets := range [...]map[string]uint64{s.storing, s.loggingStored, s.State().Stored} {
		if offset, ok = offsets[name]; ok {
			break
		}
	}
	return offset, ok
}

// Lag returns how many of the stream's messages have at least the given offset.
func (s *Stream) Lag(offset uint64) (uint64, error) {
	state := s.State()
	if state.IsCold(offset) { // only the bucket knows where the gaps are, so this is an upper bound
		messages, _ := state.Cold.Size()
		local, err := s.Lag(state.First)
		return local + min(state.First-max(offset, state.Oldest()), uint64(messages)), err
	}
	offset = min(max(offset, state.First), s.tail.First)
	if offset >= state.MarkBefore(endOfLog).First { // no gap follows
		return s.tail.First - offset, nil
	}
	r := Reading{Start: StartOffset, Offset: offset}
	if err := s.start(&r); err != nil {
		return 0, err
	}
	n, err := s.entries.Count(r.place.Next(), endOfLog)
	return uint64(max(n-r.place.Inside(), 0)), err
}

// Resolve returns the offset at which a reading would start now. If it starts at a time that only the cold part can tell, the offset
// is that of the oldest message, and exact is false.
func (s *Stream) Resolve(r *Reading) (offset uint64, exact bool, err error) {
	err = s.start(r)
	return r.offset, !r.cold.seeks, err
}
