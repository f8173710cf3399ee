package cluster

import "github.com/millrace-mq/millrace/server/internal/cluster/consensus"

// raftHost implements [consensus.Host]. Its methods are called with the replica's mutex held.
type raftHost struct{ r *replica }

func (h raftHost) Emit(out consensus.Output) {
	r := h.r
	if out.RoleMayDiffer {
		r.noteRoleLocked()
	}
	for _, m := range out.Messages {
		r.routeLocked(m, r.input)
	}
	if r.leading != nil && r.leading == r.opening { // a leader need not wait for its own disk
		r.commitLocked(r.raft.Commit())
	}
}

func (h raftHost) Fail(err error) {
	h.r.leading = nil
	h.r.cancel(err)
}

func (h raftHost) StoredVote() (term, vote uint64) { return h.r.state.Term, uint64(h.r.state.Vote) }

func (h raftHost) Synced() position { return positionOf(h.r.synced) }

func (h raftHost) Leased() bool { return h.r.leading != nil && h.r.leading.Leased() }

func (h raftHost) Members() (others []consensus.Member) {
	for _, m := range h.r.state.Membership.Members {
		if m.ID != h.r.id {
			others = append(others, consensus.Member{ID: uint64(m.ID), Voter: m.Voter})
		}
	}
	return others
}

func (h raftHost) Link(id uint64) consensus.Link {
	r, p := h.r, h.r.peers[memberID(id)]
	if p == nil {
		return consensus.Link{}
	}
	answered := p.answered
	if r.leading != nil {
		answered = max(answered, r.leading.since.Sub(r.started))
	}
	return consensus.Link{
		Incoming: p.connections > 0, Outgoing: p.unreachable == nil, HeardAt: p.heardAt, Leads: p.report.Members != nil, AnsweredAt: r.started.Add(answered),
	}
}
