package cluster

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
)

// GiveUpBelow implements group.Cluster.
func (o *opening) GiveUpBelow(record segment.LSN) {
	for {
		if before := o.rewritesBelow.Load(); uint64(record) <= before || o.rewritesBelow.CompareAndSwap(before, uint64(record)) {
			return
		}
	}
}

// ReportErasing implements group.Cluster. The progress belongs to the opening, because a repair or a copy may bring other files.
func (o *opening) ReportErasing(e group.Erasing) { o.erasing.Store(&e) }

// OthersErasing implements group.Cluster.
func (o *opening) OthersErasing() (all []group.MemberErasing) {
	r := o.replica
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.state.Membership.Members {
		if m.ID == r.id {
			continue
		}
		other := group.MemberErasing{Node: m.Name}
		if p := r.peers[m.ID]; p != nil {
			other.Erasing, other.Up = p.report.Erasing, r.upLocked(p)
		}
		all = append(all, other)
	}
	return all
}

// erasingLocked returns the progress for this node's report.
func (r *replica) erasingLocked() group.Erasing {
	if o := r.opening; o != nil && o.erasing.Load() != nil {
		return *o.erasing.Load()
	}
	return group.Erasing{}
}
