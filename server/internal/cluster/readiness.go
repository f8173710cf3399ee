package cluster

import "time"

// readyFor is how long a node stays ready without a leader, or while it is behind. An election, a pause or a slow sync must not empty
// a load balancer.
const readyFor = 5 * time.Second

// readiness has the times at which a replica last met the conditions for being ready. The replica's mutex guards it.
type readiness struct{ leasedAt, caughtUpAt time.Time }

// leaderlessLocked reports whether the node has been without a leader for too long. The wait for silent nodes counts towards that.
func (r *replica) leaderlessLocked() bool {
	silence := min(time.Since(r.raft.BeatAt()), time.Since(r.readiness.leasedAt))
	return r.leaderLocked() == 0 && (time.Since(r.ledAt) > readyFor || silence > readyFor+2*r.cfg.ElectionTimeout)
}

// behindLocked reports whether the node has never caught up, or has been behind for too long.
func (r *replica) behindLocked() bool {
	return !r.caughtUp && time.Since(r.readiness.caughtUpAt) > readyFor
}
