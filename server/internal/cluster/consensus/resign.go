package consensus

import (
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// abstainFor is how long a leader that has resigned calls no election. Its log is the longest, so it would win. The time is short,
// because the others may turn out to need that log.
const abstainFor = 5 * time.Second

// Abstain keeps this node from calling an election for a while.
func (g *Gate) Abstain(now time.Time) { g.abstainUntil = now.Add(abstainFor) }

// Resign ends a leader's term and tells all members, so that none waits for a silent leader. The candidate, unless it is 0, calls an
// election at once. Raft has no call for this, but any message of a later term makes a node forget its leader.
func (g *Gate) Resign(candidate uint64) {
	self, term := g.cfg.ID, g.term
	g.Step(message(pb.MsgHeartbeatResp, self, self, term+1))
	var out Output
	for _, m := range g.cfg.Host.Members() {
		if m.ID == candidate {
			out.Messages = append(out.Messages, message(pb.MsgTimeoutNow, self, m.ID, term))
		} else {
			out.Messages = append(out.Messages, message(pb.MsgHeartbeatResp, self, m.ID, term+1))
		}
	}
	g.cfg.Host.Emit(out)
}
