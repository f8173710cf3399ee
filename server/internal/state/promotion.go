package state

// A follower's state is a recovery that has not ended, so a leader can serve it without loading it again. The follower's goroutines must
// have ended. The leader calls Reconfigure before it hands the state to its parts, and then EndFollowing in place of a replay.

// CanLead reports whether a leader may take over this follower's state. It may not if a leader's recovery would reserve ids, because the
// other nodes learn of those only from the snapshot that follows such a recovery.
func (s *State) CanLead() bool { return s.Follows() && s.Used != Used{} && !s.reservedIDs }

// Reconfigure gives a follower's state the settings of a leader.
func (s *State) Reconfigure(cfg Config) {
	old := &s.cfg
	s.staleRules = cfg.Clustered != old.Clustered || cfg.ConsumerTimeout != old.ConsumerTimeout || cfg.EveryReturnFails != old.EveryReturnFails
	s.cfg, s.Control = cfg, s.Control.With(cfg.access())
	for _, h := range s.Hosts() {
		h.Queues.Agenda.Now, h.Queues.Agenda.DeliveryTimes = cfg.Now, cfg.DeliveryTimes
	}
}

// EndFollowing leaves the state as a leader's replay would, and returns the replayer, which the caller must close after [State.Recovered].
func (s *State) EndFollowing() *Replayer {
	r := s.NewReplayer()
	for _, h := range s.Hosts() {
		h.leader = s.cfg.NewLeader(h)
		if s.staleRules { // the settings were reloaded while the node followed
			h.ApplyRules(0, func() {})
		}
	}
	return r
}
