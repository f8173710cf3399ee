package cluster

import "time"

const (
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

// penaltyFor returns the penalty of a node that last gave way at a time.
func penaltyFor(gaveWayAt time.Time) penalty {
	switch age := time.Since(gaveWayAt); {
	case age < 20*time.Second:
		return heavyPenalty
	case age < 3*sharedFaultTimeout:
		return mediumPenalty
	case age < 15*time.Minute:
		return lightPenalty
	}
	return noPenalty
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
		r.gaveWayAt = time.Now()
		r.raft.Abstain(r.gaveWayAt)
		o.resignLocked(o.furthestLocked()) // a handover would wait for the successor to get all entries
	case o.overdueLocked(o.progress.unrelayed, relayTimeout):
		if successor, ok := o.successorLocked(""); ok {
			r.gaveWayAt = time.Now()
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

// resignLocked ends the term at once. The candidate, unless it is 0, calls the election.
func (o *opening) resignLocked(candidate memberID) {
	o.leasedUntil.Store(0) // the others will vote before it would have expired
	o.replica.raft.Resign(uint64(candidate))
}
