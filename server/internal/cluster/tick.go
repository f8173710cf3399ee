package cluster

import "time"

func (r *replica) tickLength() time.Duration { return r.cfg.ElectionTimeout / electionTicks }

// tick is one of the hub's ticks.
type tick struct {
	number    int64
	afterSkip bool // the hub has slept through the tick before
}

// tickLocked advances raft's clock.
func (r *replica) tickLocked(t tick) {
	defer r.ticking.Store(false)
	if r.pauses.noteTick(heartbeatTicks * r.tickLength()) {
		// A report judges the disk and the peers by how long they have not answered, and their answers have not been read yet.
		r.nextReport = t.number + r.reportTicks()
	}
	r.excuseFollowersLocked()
	waits := r.awaitsVotesLocked() || r.awaitsLeaderLocked()
	advance := func() {
		if !waits {
			r.driveLocked(input{}, func() { r.raft.Tick() })
		}
	}
	// A skipped tick must not count after a heartbeat that came later, or a follower could vote during its leader's lease.
	if t.afterSkip && r.beatAt.Before(r.hub.timeOf(t.number-1)) {
		advance()
	}
	r.beat = false
	advance()
	if r.beat && t.number%heartbeatTicks != 0 && len(r.cfg.Hub.all()) > 1 { // the next heartbeat comes early, with those of the other groups
		advance()
	}
	r.steady.Store(r.beat || r.lead != r.id && time.Since(r.beatAt) < (heartbeatTicks+1)*r.tickLength())
	if r.lead != 0 {
		r.ledAt = r.pauses.tickedAt
	} else if time.Since(r.ledAt) > 2*r.cfg.ElectionTimeout { // not at once: a few late heartbeats must not close the relayed clients
		r.node.setLeader("", r.term)
	}
	if o := r.leading; o != nil {
		o.renewLocked() // the voters may have changed
		if r.steering.active() || t.number >= r.nextReport {
			o.steerTimeLocked()
		}
		if o.Leased() {
			r.readiness = readiness{leasedAt: r.pauses.tickedAt, caughtUpAt: r.pauses.tickedAt}
		}
	}
	if t.number >= r.nextReport {
		every := r.reportTicks()
		r.nextReport = t.number - t.number%every + every
		r.reportLocked()
	}
}

// reportTicks returns the number of ticks between two reports.
func (r *replica) reportTicks() int64 {
	return int64((reportEvery + r.tickLength() - 1) / r.tickLength())
}
