package router

import "sync/atomic"

// marking is how a routing knows what it has seen. It has a word for each id of the router.
type marking struct {
	marks []uint64 // by id: the round in which it was last seen
	round uint64   // never repeats, so marks are never cleared
}

// ownMarks is up to how many ids a Scratch has a marking of its own. For more it borrows one from the router while it routes. Else a fleet
// of devices, each with a queue and a connection that publishes, would take memory by the square of its size.
const ownMarks = 128

// spareMarkings are the markings not in use. There are as many as routings have run at once, up to the length. Safe for concurrent use.
type spareMarkings [64]atomic.Pointer[marking]

func (s *spareMarkings) take() *marking {
	for i := range s {
		if m := s[i].Load(); m != nil && s[i].CompareAndSwap(m, nil) {
			return m
		}
	}
	return new(marking)
}

func (s *spareMarkings) give(m *marking) {
	for i := range s {
		if s[i].CompareAndSwap(nil, m) {
			return
		}
	}
}
