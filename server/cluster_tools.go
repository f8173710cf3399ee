package server

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/cluster/peer"
	"github.com/millrace-mq/millrace/server/internal/cluster/replicas"
)

// NewClusterSecret returns a random secret for [ClusterConfig.SecretFile].
func NewClusterSecret() string { return peer.NewSecret() }

// IsClusterMember reports whether a data folder belongs to a node of a cluster.
func IsClusterMember(data string) bool { return groupdir.IsMember(data) }

// RecoverCluster takes a stopped node's data folder out of its cluster. The folder can then found a new cluster, or run alone. It may lack
// messages that the old cluster had confirmed.
func RecoverCluster(data string) error { return replicas.RecoverAll(data) }

// LackingGroups returns the raft groups that would start empty after [RecoverCluster], and the number of all groups. It fails if
// damage has made that number unknown.
func LackingGroups(data string) (groups []int, count int, err error) { return replicas.Lacking(data) }

// RecoverClusterGroup lets a stopped node found one raft group again from its replica, after the group has lost its majority. With empty,
// the node must have no replica, and the group begins again without queues or messages.
func RecoverClusterGroup(data string, group int, empty bool) error {
	return replicas.Recover(data, group, empty)
}

// RefuseClusterMember returns an error for the data folder of a cluster's node. Tools call it before they append or remove records, which
// would make that node's log differ from the others'.
func RefuseClusterMember(data string) error {
	if !groupdir.IsMember(data) {
		return nil
	}
	return fmt.Errorf("%s belongs to a cluster node, so its log must not be changed. To repair or compact it, stop the node, "+
		"empty the folder and start the node: it copies the data from the others. To rebuild only the index, delete the subfolder index. "+
		"If the others are damaged too, keep the folder and see 'Damage on every node' in docs/troubleshooting.md", data)
}
