package consensus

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

// mayBePaused reports whether a peer that has been silent for so long is overdue, but still waited for. Raft's own timeout adds the rest.
func (g *Gate) mayBePaused(l Link, silence time.Duration) bool {
	return l.Incoming && silence > g.cfg.ElectionTimeout/2 && silence < SilenceTimeout-g.cfg.ElectionTimeout/2
}

// AwaitsLeader reports whether a follower waits for an overdue heartbeat. Raft gets no ticks then, so it neither calls an election
// nor votes.
func (g *Gate) AwaitsLeader(now time.Time) bool {
	l := g.cfg.Host.Link(g.lead)
	resigned := l.HeardAt.After(g.beatAt) && !l.Leads // or restarted
	return g.mayBePaused(l, now.Sub(g.beatAt)) && !resigned
}

// excuseFollowers keeps raft from deposing a leader whose followers may be paused. A leader needs its ticks to send heartbeats, so
// this answers in the followers' place.
func (g *Gate) excuseFollowers() {
	if g.lead != g.cfg.ID || g.cfg.Host.Leased() { // the lease ends before raft misses its majority
		return
	}
	for _, m := range g.cfg.Host.Members() {
		if l := g.cfg.Host.Link(m.ID); l.Outgoing && g.mayBePaused(l, g.now.Sub(l.AnsweredAt)) {
			g.Step(message(pb.MsgHeartbeatResp, m.ID, g.cfg.ID, g.term))
		}
	}
}
