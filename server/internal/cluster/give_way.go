package cluster

import (
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

const (
	// abstainFor is how long a leader that has resigned calls no election. Its log is the longest, so it would win. The time is short,
	// because the others may turn out to need that log.
	abstainFor = 5 * time.Second
	// relayTimeout is how long a majority must report that it cannot relay. Each node has tried for seconds before it reports.
	relayTimeout = time.Second
	// A fault that begins within youngTerm of an election, after a majority has just given way, is probably shared by all nodes.
	// The leader then waits for sharedFaultTimeout.
	youngTerm          = 8 * time.Second
	sharedFaultTimeout = time.Minute
)

// penalty says how lately a node has given way because of its network or disk. A follower cannot tell whether such a fault is over.
// So a node with a penalty is the last choice as a successor, and leadership returns to it for balance only after a long wait.
type penalty int

const (
	noPenalty     penalty = iota
	lightPenalty          // leadership does not return to the node for balance
	mediumPenalty         // also, a leader with a slow disk waits longer before it hands over to the node
	heavyPenalty          // also, the node counts as evidence of a fault that all nodes share
)

// setbacks has the times at which a replica last failed as a leader. The replica's mutex guards it.
type setbacks struct{ gaveWayAt, resignedAt time.Time }

func (s *setbacks) penalty() penalty {
	switch age := time.Since(s.gaveWayAt); {
	case age < 20*time.Second:
		return heavyPenalty
	case age < 3*sharedFaultTimeout:
		return mediumPenalty
	case age < 15*time.Minute:
		return lightPenalty
	}
	return noPenalty
}

// withholds reports whether one of raft's messages must not be sent.
func (s *setbacks) withholds(m *pb.Message) bool {
	return m.GetType() == pb.MsgPreVote && time.Since(s.resignedAt) < abstainFor
}

// outranks reports whether a peer is a better successor than another.
func (p *peer) outranks(other *peer) bool {
	if p.report.Penalty != other.report.Penalty {
		return p.report.Penalty < other.report.Penalty
	}
	if p.report.Started != other.report.Started { // a rolling restart has already passed the node that started last
		return p.report.Started > other.report.Started
	}
	return p.synced > other.synced
}

// checkServesLocked gives way if the other voters are a majority, and this node's entries or their clients do not get through.
func (o *opening) checkServesLocked() {
	r := o.replica
	switch {
	case o.handingOver && o.ackWait.Err() != nil: // the wait for unacked messages may be long, so faults still count during it
	case o.overdueLocked(o.progress.unsent, stallTimeout):
		r.logger.Warn("this node cannot commit, and gives up the leadership; check the network's MTU and the firewall", "why", o.whyStalledLocked())
		r.setbacks = setbacks{gaveWayAt: time.Now(), resignedAt: time.Now()}
		o.resignLocked(o.furthestLocked()) // a handover would wait for the successor to get all entries
	case o.overdueLocked(o.progress.unrelayed, relayTimeout):
		if successor, ok := o.successorLocked(""); ok {
			r.setbacks.gaveWayAt = time.Now()
			o.handOverLocked(successor, "the other nodes cannot relay clients to it")
		}
	}
}

// overdueLocked reports whether a fault has lasted long enough to try another leader.
func (o *opening) overdueLocked(lasted, timeout time.Duration) bool {
	r, p := o.replica, &o.progress
	if lasted < timeout {
		return false
	}
	justGaveWay := func(m member) bool { return r.upLocked(r.peers[m.ID]) && r.peers[m.ID].report.Penalty == heavyPenalty }
	if p.shared = p.shared || r.state.Membership.spare(justGaveWay) >= 0; p.shared && time.Since(o.since)-lasted < youngTerm {
		timeout = sharedFaultTimeout
	}
	return lasted >= timeout
}

// furthestLocked returns the fit follower with the longest log, which can win without this node's vote, or 0.
func (o *opening) furthestLocked() (best memberID) {
	r := o.replica
	for _, m := range r.state.Membership.Members {
		p, rival := r.peers[m.ID], r.peers[best]
		if m.Voter && o.awaitsEntriesLocked(m) && !p.report.Unfit && (rival == nil || p.synced > rival.synced || p.synced == rival.synced && p.outranks(rival)) {
			best = m.ID
		}
	}
	return best
}

// resignLocked ends the term and tells all members, so that none waits for a silent leader. The candidate, unless it is 0, calls an
// election at once. Raft has no call for this, but any message of a later term makes a node forget its leader.
func (o *opening) resignLocked(candidate memberID) {
	r := o.replica
	message := func(kind pb.MessageType, to memberID, term uint64) *pb.Message {
		return &pb.Message{Type: kind.Enum(), From: new(uint64(r.id)), To: new(uint64(to)), Term: &term}
	}
	o.leasedUntil.Store(0) // the others will vote before it would have expired
	r.stepLocked(message(pb.MsgHeartbeatResp, r.id, o.term+1), input{})
	for _, m := range r.state.Membership.Members {
		switch m.ID {
		case r.id:
		case candidate:
			r.sendLocked(message(pb.MsgTimeoutNow, m.ID, o.term), 0)
		default:
			r.sendLocked(message(pb.MsgHeartbeatResp, m.ID, o.term+1), 0)
		}
	}
}
