package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
)

// Status returns this node's view of the cluster.
func (n *Node) Status() api.ClusterStatus {
	n.mu.Lock()
	s := api.ClusterStatus{Cluster: n.mu.cluster, Node: n.cfg.Name, Role: api.RoleJoining, MayFail: -1, Waiting: n.mu.waiting, LeaderChanges: max(n.mu.leaders, 1) - 1}
	s.Steps, s.EntryWrites = n.steps.Load(), n.entryWrites.Load()
	r := n.mu.replica
	n.mu.Unlock()
	if r == nil {
		s.MayStop = true // it takes no part
	} else {
		r.mu.Lock()
		r.describeLocked(&s)
		r.mu.Unlock()
	}
	expected := n.cfg.Peers.Listed()
	if n.cfg.Group > 0 {
		expected = n.seats()
	}
	for _, name := range expected {
		if !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == name }) {
			s.Members = append(s.Members, api.MemberStatus{Name: name, Role: api.RoleJoining, Up: name == n.cfg.Name})
		}
	}
	slices.SortStableFunc(s.Members, func(a, b api.MemberStatus) int { return cmp.Compare(a.Name, b.Name) })
	return s
}

func (r *replica) describeLocked(s *api.ClusterStatus) {
	s.Role, s.Leader, s.Term = r.roleLocked(r.id), r.nameLocked(r.leaderLocked()), r.raft.Term()
	s.Committed, s.FeatureLevel = r.safe.Load(), r.state.Membership.Level
	s.Members = r.viewLocked()
	if r.leaderLocked() != 0 {
		s.MayFail = max(spareVoters(s.Members, ""), 0)
	}
	s.MayStop = spareVoters(s.Members, r.id.String()) >= 0 || s.Role == api.RoleLearner || s.Role == api.RoleJoining
	switch {
	case r.leaderlessLocked():
		s.Waiting, s.Leaderless = cmp.Or(s.Waiting, "there is no leader")+r.explainShortfallLocked(), time.Since(r.started) > readyFor
	case r.state.Origin == 0:
		s.Waiting = cmp.Or(s.Waiting, "a copy of the leader's data folder is on its way")
	case r.state.Membership.Unproven:
		s.Waiting = "the other nodes of the new cluster are joining"
	case r.behindLocked() && !r.learnsOnlyLocked():
		s.Waiting = "this node is catching up"
	default:
		s.Ready, s.Waiting = true, ""
	}
}

// viewLocked returns the members as the leader sees them, or as this node does if it has not heard that.
func (r *replica) viewLocked() []api.MemberStatus {
	if r.leading != nil {
		return r.leading.membersLocked()
	}
	if r.leaderLocked() == 0 || r.view.from != r.leaderLocked() {
		return r.heardLocked()
	}
	members := slices.Clone(r.view.members)
	for _, p := range r.peers { // this node may have seen a connection close since, or the leader fall silent
		i := slices.IndexFunc(members, func(m api.MemberStatus) bool { return m.ID == p.id.String() })
		if i >= 0 && (p.connections == 0 || p.id == r.leaderLocked() && !r.upLocked(p)) && !p.heardAt.IsZero() {
			members[i].Up, members[i].CaughtUp = false, false
		}
	}
	return members
}

// neededToCommit reports whether a member is a voter without which the leader has no majority that can write.
func neededToCommit(members []api.MemberStatus, id string) bool {
	otherWrites := func(m api.MemberStatus) bool {
		return m.ID != id && m.Up && (!m.DiskFull || m.Role == api.RoleLeader) // the leader has the batch already
	}
	return slices.ContainsFunc(members, func(m api.MemberStatus) bool { return m.ID == id && m.Votes() }) &&
		OverMajority(members, api.MemberStatus.Votes, otherWrites) < 0
}

// spareVoters returns by how many the voters that have caught up, have room, can be reached and are not stopping exceed a majority.
// It does not count the one with the id without. No voter is spare while the leader cannot commit.
func spareVoters(members []api.MemberStatus, without string) int {
	if api.WhyStalled(members) != "" {
		return -1
	}
	return OverMajority(members, api.MemberStatus.Votes, func(m api.MemberStatus) bool {
		return m.CaughtUp && !m.Stopping && !m.DiskFull && m.Unreachable == "" && m.RelayFault == "" && m.ID != without
	})
}
