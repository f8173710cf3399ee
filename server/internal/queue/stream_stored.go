package queue

// Clients of the stream protocol store offsets under names of their choice. These are logged with the places, but never dropped, and the
// broker resumes no consumer from them.

// MaxStoredOffsets bounds the names of a stream's stored offsets.
const MaxStoredOffsets = 10_000

// Store stores an offset. It returns false if the name is new and the stream has no room for it. A new name is logged at once.
func (s *Stream) Store(name string, offset uint64) bool {
	if _, known := s.Stored(name); !known {
		if max(len(s.State().Stored), len(s.storing)) >= MaxStoredOffsets {
			return false
		}
		s.q.agenda.scheduleJournal(s.q)
	}
	if s.storing == nil {
		s.storing = make(map[string]uint64)
	}
	s.storing[name] = offset
	s.q.agenda.schedule(s.q) // sets the timer for logging it
	return true
}

// Stored returns a stored offset, which may not be logged yet.
func (s *Stream) Stored(name string) (offset uint64, ok bool) {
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

// Resolve returns the offset at which a reading would start now.
func (s *Stream) Resolve(r *Reading) (uint64, error) {
	err := s.start(r)
	return r.offset, err
}
