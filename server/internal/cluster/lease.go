package cluster

import (
	"math"
	"time"
)

// For a short time two nodes may believe that they lead. So a leader delivers only while it has a lease. Confirms never depend on it.

// Leased implements group.Cluster.
func (o *opening) Leased() bool { return int64(time.Since(o.replica.started)) < o.leasedUntil.Load() }

// renewLocked extends the lease. A follower that has answered a heartbeat votes for no other node during an election timeout, of which two
// ticks may come at once.
func (o *opening) renewLocked() {
	r := o.replica
	members, until := &r.state.Membership, int64(0)
	if members.spare(func(m member) bool { return m.ID == r.id }) >= 0 {
		until = math.MaxInt64
	}
	for _, p := range r.peers {
		since := func(m member) bool {
			return m.ID == r.id || r.peers[m.ID] != nil && r.peers[m.ID].answered >= p.answered
		}
		if p.answered > o.since.Sub(r.started) && members.spare(since) >= 0 {
			until = max(until, int64(p.answered+r.cfg.ElectionTimeout-2*r.tickLength()))
		}
	}
	had := o.Leased()
	o.leasedUntil.Store(until)
	r.notifyLeased = r.notifyLeased || !had && o.Leased()
}

// leadsMajorityLocked reports whether this node serves and has the lease. Its role alone proves no majority, because a leader waits for
// silent followers.
func (r *replica) leadsMajorityLocked() bool {
	return r.leading != nil && r.leading.leader != nil && r.leading.Leased()
}
