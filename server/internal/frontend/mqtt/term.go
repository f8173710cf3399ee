package mqtt

// In a cluster the end of a term closes every connection, although no client has failed. Those closings publish no will and write no
// record, so a planned handover does not wait for them. The next leader finds the sessions as after a crash, and holds their wills: each
// waits for its delay, and at least for [Config.WillGrace]. A held will outlasts its session, so a client that returns with a clean start
// cancels it too. That bends the standard, but a change of leader must not report a whole fleet as dead.
//
// The first leader that misses a client stores the time, so later changes of leader restart neither the will's delay nor the session's
// expiry. They do restart the grace, because the client may have had no leader to return to, but only a few times.

// maxGraces is how many leaders give the client of one will the whole grace. Stopping all nodes in turn and starting them uses up three.
const maxGraces = 5

// termEnding reports whether the server's clients are about to be closed for a change of leader. It takes no lock.
func (s *Server) termEnding() bool {
	return s.cfg.Clustered && (s.stopped.Load() || s.broker.HandingOver())
}

// halted reports whether sessions may no longer be entered or reviewed.
func (s *Server) halted() bool { return s.stopped.Load() || s.termEnding() }

// holdWill delays a will that a new leader has found. connected says that the client was connected to the previous leader. Times are in ms.
func (s *session) holdWill(connected bool, now, grace int64) {
	w, due := s.will, s.willAt()
	switch {
	case w.graces < maxGraces && (connected || due < now+grace):
		w.graces, s.dirty = w.graces+1, true
		w.heldUntil = max(due, now+grace)
	case w.graces > 0:
		w.heldUntil = max(due, s.leftAt+grace)
	}
}

// releaseWill ends the hold on the session's will, if it has one, and a sensor's sleep.
func (s *session) releaseWill() {
	s.endSleep()
	if s.will != nil {
		s.will.heldUntil = 0
	}
}
