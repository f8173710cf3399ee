package api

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

// ClusterStatus is one node's view of its cluster, and the answer to GET /api/cluster. A follower reports its leader's view,
// which is up to a second old.
type ClusterStatus struct {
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
	// Ready says that the node is a member, has caught up, and had a leader in the last five seconds. That leader commits, and the node
	// can relay clients to it.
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
	// Members has the members, and the configured peers that have not joined, ordered by name. A name appears twice while a node
	// with an empty data folder replaces the member of the same name.
	Members []MemberStatus `json:"members"`
	// Groups describes all raft groups if there are several. The other fields are then those of group 0, except that MayFail, Ready,
	// MayStop and Waiting cover all groups.
	Groups []GroupStatus `json:"groups,omitempty"`
	// PID is the node's process id. Only the management API sets it.
	PID int `json:"pid,omitzero"`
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
	// Waiting says why the group is unavailable or not on its assigned nodes, or is empty.
	Waiting string `json:"waiting,omitempty"`
	// Members has the replicas, ordered by name.
	Members []MemberStatus `json:"members"`
	// VHosts names the group's virtual hosts, even if it has no leader. Only the management API sets it.
	VHosts []string `json:"vhosts,omitzero"`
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
	// Stalled says why the node, which leads, has committed nothing for seconds although records wait.
	Stalled string `json:"stalled,omitempty"`
	// RelayFault says to which leader the node cannot relay clients, and why.
	RelayFault string `json:"relay_fault,omitempty"`
	// Receiving says that the node is being sent a copy of the data folder, and BytesLeft how much of it has not been sent.
	Receiving bool  `json:"receiving,omitempty"`
	BytesLeft int64 `json:"bytes_left,omitempty"`

	// The node reports these itself. They are zero until it has.
	Version  string `json:"version"`
	DiskFree uint64 `json:"disk_free"` // bytes
	// DiskFull says that the node has no room for more of the log.
	DiskFull bool `json:"disk_full,omitempty"`
	// Stopping says that the node is about to stop. It still votes while it waits for running jobs.
	Stopping bool `json:"stopping,omitempty"`
	// Differs names the settings in which the node differs from the leader.
	Differs []string `json:"differs,omitempty"`
}

// Votes reports whether the node counts towards a majority.
func (m MemberStatus) Votes() bool { return m.Role == RoleLeader || m.Role == RoleFollower }

// WhyStalled says why the leader among a group's members cannot commit, or returns "".
func WhyStalled(members []MemberStatus) string {
	for _, m := range members {
		if m.Stalled != "" {
			return "leader " + m.Name + " cannot commit: " + m.Stalled
		}
	}
	return ""
}

// Transfer is the answer to POST /api/cluster/transfer.
type Transfer struct {
	Group  *int   `json:"group,omitzero"` // if there are several
	Leader string `json:"leader"`
}
