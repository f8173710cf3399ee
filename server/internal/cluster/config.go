package cluster

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// DefaultElectionTimeout is how long a follower waits for its leader, at least, before it calls an election. It waits longer for
// a leader whose connection is still open: see [consensus.SilenceTimeout].
const DefaultElectionTimeout = 300 * time.Millisecond

// Config describes one node of a cluster.
type Config struct {
	// Name is this node's name, and one of Peers.
	Name string
	// Peers has the names of all nodes. The listed one whose name sorts first founds the cluster, unless another has data.
	Peers *Roster
	// Group is the number of the raft group of which this is a replica.
	Group int
	// Layout is the first layout of a replica of a group above 0, or nil. See [Node.Guide].
	Layout *Layout
	// Joins limits how many replicas that share it wait for their first copy, to its capacity. It may be nil.
	Joins chan struct{}
	// RelayFaults says why this node cannot relay clients to some leaders, by their names. It must not block, and the map must not
	// change. It may be nil.
	RelayFaults func() map[string]string
	// Changed is called when the leader, the members or the layout may have changed. It must not block or call the node. It may be nil.
	Changed func()
	// Dial connects to a peer and proves both nodes' names, within a time limit of its own. The peer passes its end to [Node.Serve].
	Dial func(ctx context.Context, peer string) (net.Conn, error)
	// ElectionTimeout is DefaultElectionTimeout if zero.
	ElectionTimeout time.Duration
	// HandoverWait is how long a planned handover waits for unacked messages, before it drains the clients as any handover does.
	HandoverWait time.Duration
	// Hub is shared by the replicas of all groups in this process. With nil the node has one of its own.
	Hub *Hub

	// Follower names the data folder, and configures it for the time in which the node does not lead.
	Follower follower.Config
	// DiskFree returns the bytes that should stay free on the disk, in place of Follower.DiskFree. It may be nil.
	DiskFree func() uint64
	// Lead opens the data folder as a broker, with Takeover.Cluster in its configuration. It returns when the broker can serve. If the
	// term ends first, it fails with an error that matches group.ErrNotLeader.
	Lead func(Takeover) (Leader, error)

	// Version and Settings are shown to the other nodes. Settings holds those that should be equal on all nodes, by flag name. It may be nil.
	Version  string
	Settings func() map[string]string
	// Wall returns the time of day; nil is the machine's clock.
	Wall   func() time.Time
	Logger *slog.Logger

	level int // the highest feature level that the node knows; tests replace featureLevel
}

// Takeover is what a node needs to open its data folder as the leader.
type Takeover struct {
	Cluster group.Cluster
	// Now is the cluster's time, from which the broker's clock continues.
	Now time.Time
	// Founding is set while no other node has joined. Only then may the broker create its default user.
	Founding bool
}

// Leader is a broker that serves for one term. The node calls the methods from Serve to Close in order, from one goroutine. Only Close is
// always called.
type Leader interface {
	// Serve admits clients. The node calls it once the term's first records are committed. It must not block.
	Serve()
	// FinishDeliveries waits until consumers have finished their jobs, or until ctx ends. Quick consumers are served meanwhile.
	FinishDeliveries(ctx context.Context)
	// Drain prepares a planned handover. It stops deliveries, reads the acknowledgements that are under way, and waits until they are
	// safe. It returns early if ctx or the term ends.
	Drain(ctx context.Context)
	// Close closes the clients' connections and the data folder. The term has ended, so it appends nothing and writes no checkpoint.
	Close() error
	// Backup is [store.Backups.Write].
	Backup(ctx context.Context, to string) (store.Backup, error)
	// Now returns the broker's time in milliseconds since 1970.
	Now() int64
	// AdjustTime moves the broker's time forward, or stops it for a while if by is negative. It must not block.
	AdjustTime(by time.Duration)
	// SetAhead says how far the broker's time is ahead of the clocks of the majority. It must not block.
	SetAhead(by time.Duration)
}
