package cluster

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
)

// A replica moves in steps: the new one is added as a learner, gets a copy and is promoted. Only then is the old one removed. In group 0
// it is demoted instead, because every node needs that group.

// nextMove is nextChange for a group with seats. keep says that members without a seat stay as learners. A change that takes the vote of
// self means that the leader must hand over.
func (m *membership) nextMove(joining []member, of func(memberID) condition, seats []string, keep bool, self memberID) (change, bool) {
	seated := func(x member) bool { return slices.Contains(seats, x.Name) }
	if !keep {
		joining = slices.DeleteFunc(joining, func(x member) bool { return !seated(x) })
		if i := slices.IndexFunc(m.Members, func(x member) bool { return !x.Voter && !seated(x) }); i >= 0 {
			return change{Op: opRemove, ID: m.Members[i].ID, Name: m.Members[i].Name}, true
		}
	}
	if c, ok := m.nextChangeAmong(joining, of, seated); ok {
		return c, true
	}
	for _, name := range seats {
		if !slices.ContainsFunc(m.Members, func(x member) bool { return x.Name == name && x.Voter }) {
			return change{}, false
		}
	}
	var next change
	for _, x := range m.Members {
		c := change{Op: opRemove, ID: x.ID, Name: x.Name}
		if keep {
			c.Op = opDemote
		}
		if !x.Voter || seated(x) {
			continue
		}
		if rest := m.with(c); rest.spare(func(y member) bool { return of(y.ID).caughtUp }) >= 0 && (next.ID == 0 || next.ID == self) {
			next = c
		}
	}
	return next, next.ID != 0
}

// nextLocked returns the change that the leader should make now, if any.
func (o *opening) nextLocked(joining []member) (change, bool) {
	r, of, seats := o.replica, o.conditionsLocked(), o.replica.node.seats()
	switch {
	case seats == nil && r.cfg.Group == 0:
		return r.state.Membership.nextChange(joining, of)
	case seats == nil:
		return change{}, false
	}
	c, ok := r.state.Membership.nextMove(joining, of, seats, r.cfg.Group == 0, r.id)
	if ok && c.ID == r.id {
		for _, name := range seats {
			if successor, ok := o.successorLocked(name); ok {
				o.planHandOverLocked(successor, "its replica moves to another node")
				break
			}
		}
		return change{}, false
	}
	return c, ok
}

// Yield begins a handover to the group's preferred leader, if this node serves and that one can lead. It reports whether it has.
// A node that has lately given way because of a fault is tried only with retry.
func (n *Node) Yield(to string, retry bool) bool {
	o, err := n.leadership()
	if err != nil {
		return false
	}
	o.replica.mu.Lock()
	defer o.replica.mu.Unlock()
	successor, ok := o.successorLocked(to)
	if ok = ok && o.leader != nil && (retry || o.replica.peers[successor.ID].report.Penalty == noPenalty); ok {
		o.planHandOverLocked(successor, "it is the preferred leader")
	}
	return ok
}

// learnsOnlyLocked reports whether this node is a learner for good, and has caught up.
func (r *replica) learnsOnlyLocked() bool {
	seats := r.node.seats()
	return seats != nil && !slices.Contains(seats, r.cfg.Name) &&
		slices.ContainsFunc(r.view.members, func(m api.MemberStatus) bool { return m.ID == r.id.String() && m.CaughtUp })
}

// Standing is what a node knows of its group's leadership.
type Standing struct {
	Leader string
	Term   uint64
	// Founded says that this process has founded the group, and has seen no later leader.
	Founded bool
	// Joined says that the folder was not a member's at some time since the start.
	Joined bool
}

// Standing is much cheaper than Status.
func (n *Node) Standing() Standing {
	n.mu.Lock()
	defer n.mu.Unlock()
	return Standing{Leader: n.mu.leader, Term: n.mu.term, Founded: n.mu.founded && n.mu.leaders <= 1, Joined: n.mu.joined}
}

// ClusterID returns [Status.Cluster].
func (n *Node) ClusterID() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.cluster
}
