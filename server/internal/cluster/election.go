package cluster

import "time"

const (
	// slowVote is how long storing a vote may take before that is logged.
	slowVote = 200 * time.Millisecond
	// maxVoteWait bounds the extra time that an election gets after this node has stored its vote.
	maxVoteWait = 8 * time.Second
)

// election gives disks the time to store votes. The candidate stores its vote and then the voters store theirs, which may take longer
// than raft's timeout. Raft alone would then start over for ever.
type election struct {
	term    uint64
	begun   bool          // a term has begun since the last leader
	backoff time.Duration // grows with each term that has found no leader
	storing time.Time     // since when this node has been storing a vote, or zero
	until   time.Time     // raft gets no ticks before this
	logged  bool
}

// begin notes a new term. Pre-votes begin none, so a node that only lacks a majority does not back off.
func (e *election) begin(term uint64, timeout time.Duration) {
	if e.begun {
		e.backoff = min(2*e.backoff+timeout, maxVoteWait)
	}
	e.term, e.begun, e.until, e.logged = term, true, time.Now().Add(e.backoff), false
}

// noteStoring returns for how long the vote has been waiting for the disk. The other nodes' disks get twice that time.
func (e *election) noteStoring() time.Duration {
	if e.storing.IsZero() {
		e.storing = time.Now()
	}
	took := time.Since(e.storing)
	e.until = time.Now().Add(min(2*took+e.backoff, maxVoteWait))
	return took
}

// awaitsVotesLocked reports whether an election needs more time. It must be called at each tick.
func (r *replica) awaitsVotesLocked() bool {
	e := &r.election
	if r.lead != 0 || r.raft == nil {
		*e = election{term: r.term}
		return false
	}
	vote := memberID(r.raft.BasicStatus().GetVote())
	if r.term != e.term {
		e.begin(r.term, r.cfg.ElectionTimeout)
	}
	if r.term == r.state.Term && vote == r.state.Vote {
		e.storing = time.Time{}
		return time.Now().Before(e.until)
	}
	if took := e.noteStoring(); took >= slowVote && !e.logged {
		e.logged = true
		r.logger.Warn("the disk is slow; the election waits until this node's vote is stored", "file", r.node.folder.join(memberName), "waited", took)
	}
	return true
}
