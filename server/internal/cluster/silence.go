package cluster

import (
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// The kernel closes the connections of a process that has died. A node whose connections stay open may only be paused, and a change of
// leader disconnects all clients, so the others wait longer for it. Waiting only delays votes, and never extends the lease. So it is
// safe beside nodes that do not wait, and when the connection of a live node breaks.

// SilenceTimeout is about how long a node with open connections may be silent before the leader changes, unless the election timeout is
// longer. It covers a network outage of 2 s, after which TCP retransmits at about 3.3 s, and leaves time to take over within 5 s.
const SilenceTimeout = 3600 * time.Millisecond

// mayBePausedLocked reports whether a peer that has been silent for so long is still waited for. Raft's own timeout adds the rest.
func (r *replica) mayBePausedLocked(p *peer, silence time.Duration) bool {
	return p != nil && p.connections > 0 && silence < SilenceTimeout-r.cfg.ElectionTimeout/2
}

// awaitsLeaderLocked reports whether a follower waits for an overdue heartbeat. Raft gets no ticks then, so it neither calls an election
// nor votes.
func (r *replica) awaitsLeaderLocked() bool {
	p, silence := r.peers[r.lead], time.Since(r.beatAt)
	if silence <= r.cfg.ElectionTimeout/2 || !r.mayBePausedLocked(p, silence) {
		return false
	}
	resigned := p.heardAt.After(r.beatAt) && p.report.Members == nil // or restarted
	return !resigned
}

// excuseFollowersLocked keeps raft from deposing a leader whose followers may be paused. A leader needs its ticks to send heartbeats, so
// this answers in the followers' place. Such an answer acknowledges no entry and does not renew the lease.
func (r *replica) excuseFollowersLocked() {
	o := r.leading
	if o == nil || o.Leased() { // the lease ends before raft misses its majority
		return
	}
	for _, p := range r.peers {
		silence := min(time.Since(r.started)-p.answered, time.Since(o.since))
		if silence > r.cfg.ElectionTimeout/2 && p.unreachable == nil && r.mayBePausedLocked(p, silence) {
			r.stepLocked(&pb.Message{Type: pb.MsgHeartbeatResp.Enum(), From: new(uint64(p.id)), To: new(uint64(r.id)), Term: new(o.term)}, input{})
		}
	}
}
