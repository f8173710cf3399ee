package consensus

import (
	"time"

	"go.etcd.io/raft/v3"
)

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
func (e *election) begin(now time.Time, term uint64, timeout time.Duration) {
	if e.begun {
		e.backoff = min(2*e.backoff+timeout, maxVoteWait)
	}
	e.term, e.begun, e.until, e.logged = term, true, now.Add(e.backoff), false
}

// noteStoring returns for how long the vote has been waiting for the disk. The other nodes' disks get twice that time.
func (e *election) noteStoring(now time.Time) time.Duration {
	if e.storing.IsZero() {
		e.storing = now
	}
	took := now.Sub(e.storing)
	e.until = now.Add(min(2*took+e.backoff, maxVoteWait))
	return took
}

// awaitsVotes reports whether an election needs more time. It must be called at each tick.
func (g *Gate) awaitsVotes() bool {
	e := &g.election
	if g.lead != 0 || g.raft == nil {
		*e = election{term: g.term}
		return false
	}
	if g.term != e.term {
		e.begin(g.now, g.term, g.cfg.ElectionTimeout)
	}
	if term, vote := g.cfg.Host.StoredVote(); term == g.term && vote == g.raft.BasicStatus().GetVote() {
		e.storing = time.Time{}
		return g.now.Before(e.until)
	}
	if took := e.noteStoring(g.now); took >= slowVote && !e.logged {
		e.logged = true
		g.cfg.Logger.Warn("the disk is slow; the election waits until this node's vote is stored", "waited", took)
	}
	return true
}

// expectsVotes reports whether this node is a candidate whose voters still have time to answer.
func (g *Gate) expectsVotes() bool {
	return g.raft != nil && g.now.Before(g.election.until) && g.raft.BasicStatus().RaftState == raft.StateCandidate
}
