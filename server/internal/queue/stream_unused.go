package queue

// NoteRoute notes that a message may be on its way to the stream. It needs no lock.
func (s *Stream) NoteRoute() {
	if !s.routed.Load() {
		s.routed.Store(true)
	}
}

// NeverUsed reports whether a new stream with the same declaration could replace this one, and no client would notice.
func (s *Stream) NeverUsed() bool {
	q, logged := s.q, s.State()
	return !s.routed.Load() && s.tail.First == 0 && q.limits.Promised() == 0 && q.usage.Unused() && !q.Paused() && !logged.Extended &&
		len(s.watchers)+len(s.enrolled)+len(s.logging)+len(logged.Places) == 0
}
