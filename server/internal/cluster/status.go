package cluster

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
	// MayStop says that the other voters are a majority, and have caught up.
	MayStop bool `json:"may_stop"`
	// Waiting says why the node is not ready, or is empty.
	Waiting string `json:"waiting,omitempty"`
	// LeaderChanges counts the leaders that this process has seen after the first.
	LeaderChanges uint64 `json:"leader_changes"`
	// FeatureLevel is the highest level that all members understand.
	FeatureLevel int `json:"feature_level"`
	// Members has the members, and the configured peers that have not joined, ordered by name. A name appears twice while an emptied
	// node replaces its former self.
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
