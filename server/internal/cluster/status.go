package cluster

import (
	"cmp"
	"slices"
	"time"
)

// Role is what a node does in its cluster.
type Role string

// The roles of a node.
const (
	RoleLeader   Role = "leader"
	RoleFollower Role = "follower"
	// RoleLearner gets the log, but does not vote until it has caught up.
	RoleLearner Role = "learner"
	// RoleJoining is a node that is not a member yet.
	RoleJoining Role = "joining"
)

// Status is one node's view of its cluster. A follower repeats what its leader has told it within the last second.
type Status struct {
	// Cluster is the cluster's random id, or empty if the node is not a member yet.
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	Role    Role   `json:"role"`
	// Leader is the leader's name, or empty if the node knows none.
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	// Committed is the last record that this node has and knows to be on a majority.
	Committed uint64 `json:"committed"`
	// MayFail is how many more nodes may fail without stopping the cluster. It is -1 while there is no leader.
	MayFail int `json:"may_fail"`
	// Ready says that the node is a member, has caught up, and had a leader in the last five seconds.
	Ready bool `json:"ready"`
	// Leaderless says that the replica runs, and has had no leader for those five seconds.
	Leaderless bool `json:"-"`
	// MayStop says that the other voters are a majority, and have caught up.
	MayStop bool `json:"may_stop"`
	// Waiting says why the node is not ready, or is empty.
	Waiting string `json:"waiting,omitempty"`
	// LeaderChanges counts the leaders that this process has seen after the first.
	LeaderChanges uint64 `json:"leader_changes"`
	// Steps counts the calls into raft, and EntryWrites the writes of entries to followers. Only the metrics show them.
	Steps, EntryWrites uint64 `json:"-"`
	// FeatureLevel is the highest level that all members understand.
	FeatureLevel int `json:"feature_level"`
	// Members has the members, and the configured peers that have not joined, ordered by name. A name appears twice while an emptied
	// node replaces its former self.
	Members []MemberStatus `json:"members"`
	// Groups describes all raft groups if there are several. The other fields are then those of group 0, except that MayFail, Ready,
	// MayStop and Waiting cover all groups.
	Groups []GroupStatus `json:"groups,omitempty"`
}

// GroupStatus describes one of several raft groups.
type GroupStatus struct {
	Group int `json:"group"`
	// Leader is empty if the node knows none. Preferred is the node to which the leadership returns.
	Leader    string `json:"leader"`
	Preferred string `json:"preferred"`
	Term      uint64 `json:"term"`
	// Committed is the last committed record, as its leader has announced it if this node has no replica.
	Committed uint64 `json:"committed"`
	// MayFail is how many more of its voters may fail. It is -1 while there is no leader.
	MayFail int `json:"may_fail"`
	// Waiting says why the group does not serve or is not in its place, or is empty.
	Waiting string `json:"waiting,omitempty"`
	// Members has the replicas, ordered by name.
	Members []MemberStatus `json:"members"`
}

// MemberStatus describes one node.
type MemberStatus struct {
	Name string `json:"name"`
	// ID belongs to the node's data folder. It is empty for a peer that has not joined.
	ID   string `json:"id"`
	Role Role   `json:"role"`
	// Up says that the node answers, and CaughtUp that it also has all but the last moments of the log.
	Up       bool `json:"up"`
	CaughtUp bool `json:"caught_up"`
	// Lag is how many of the leader's records the node has not synced.
	Lag uint64 `json:"lag"`
	// Unreachable says which node cannot connect to it although it runs, and why.
	Unreachable string `json:"unreachable,omitempty"`
	// Receiving says that the node is being sent a copy of the data folder.
	Receiving bool `json:"receiving,omitempty"`

	// The node reports these itself. They are zero until it has.
	Version  string `json:"version"`
	DiskFree uint64 `json:"disk_free"` // bytes
	// DiskFull says that the node has no room for more of the log.
	DiskFull bool `json:"disk_full,omitempty"`
	// Differs names the settings in which the node differs from the leader.
	Differs []string `json:"differs,omitempty"`
}

// Status returns this node's view of the cluster.
func (n *Node) Status() Status {
	n.mu.Lock()
	s := Status{Cluster: n.mu.cluster, Node: n.cfg.Name, Role: RoleJoining, MayFail: -1, Waiting: n.mu.waiting, LeaderChanges: max(n.mu.leaders, 1) - 1}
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
	expected := n.cfg.Peers
	if n.cfg.Group > 0 {
		expected = n.seats()
	}
	for _, name := range expected {
		if !slices.ContainsFunc(s.Members, func(m MemberStatus) bool { return m.Name == name }) {
			s.Members = append(s.Members, MemberStatus{Name: name, Role: RoleJoining, Up: name == n.cfg.Name})
		}
	}
	slices.SortStableFunc(s.Members, func(a, b MemberStatus) int { return cmp.Compare(a.Name, b.Name) })
	return s
}

// readyFor is how long a node stays ready without a leader, so that an election does not empty a load balancer.
const readyFor = 5 * time.Second

func (r *replica) describeLocked(s *Status) {
	s.Role, s.Leader, s.Term = r.roleLocked(r.id), r.nameLocked(r.lead), r.term
	s.Committed, s.FeatureLevel = r.safe.Load(), r.state.Membership.Level
	s.Members = r.viewLocked()
	if r.lead != 0 {
		s.MayFail = max(spareVoters(s.Members, ""), 0)
	}
	s.MayStop = spareVoters(s.Members, r.id.String()) >= 0 || s.Role == RoleLearner || s.Role == RoleJoining
	switch {
	case r.lead == 0 && time.Since(r.ledAt) > readyFor:
		s.Waiting, s.Leaderless = cmp.Or(s.Waiting, "there is no leader"), time.Since(r.started) > readyFor
	case r.state.Origin == 0:
		s.Waiting = cmp.Or(s.Waiting, "a copy of the leader's data folder is on its way")
	case r.state.Membership.Unproven:
		s.Waiting = "the other nodes of the new cluster are joining"
	case !r.caughtUp && !r.learnsOnlyLocked():
		s.Waiting = "this node is catching up"
	default:
		s.Ready, s.Waiting = true, ""
	}
}

// viewLocked returns the members as the leader sees them, or as this node does if it has not heard that.
func (r *replica) viewLocked() []MemberStatus {
	if r.leading != nil {
		return r.leading.membersLocked()
	}
	if r.lead == 0 || r.view.from != r.lead {
		return r.heardLocked()
	}
	members := slices.Clone(r.view.members)
	for _, p := range r.peers { // this node may have seen a connection close since
		i := slices.IndexFunc(members, func(m MemberStatus) bool { return m.ID == p.id.String() })
		if i >= 0 && p.connections == 0 && !p.heardAt.IsZero() {
			members[i].Up, members[i].CaughtUp = false, false
		}
	}
	return members
}

func (m *MemberStatus) votes() bool { return m.Role == RoleLeader || m.Role == RoleFollower }

// spareVoters returns by how many the voters that have caught up, have room and can be reached exceed a majority. It does not count
// the one with the id without.
func spareVoters(members []MemberStatus, without string) int {
	voters, good := 0, 0
	for _, m := range members {
		if m.votes() {
			if voters++; m.CaughtUp && !m.DiskFull && m.Unreachable == "" && m.ID != without {
				good++
			}
		}
	}
	return good - (voters/2 + 1)
}
