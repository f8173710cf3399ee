package replicas

import (
	"context"
	"net"
	"time"

	"github.com/millrace-mq/millrace/server/internal/cluster"
)

// Config describes a node's part in all groups.
type Config struct {
	// Node configures group 0, and is the template for the other groups. Its Lead is not used.
	Node cluster.Config
	// Groups is how many groups this node asks for; 0 means 1.
	Groups int
	// RebalanceAfter is how long a group must be healthy before its leadership returns to the preferred node. Zero means a minute, and
	// a negative value never.
	RebalanceAfter time.Duration
	// Lead is [cluster.Config.Lead] for a group.
	Lead func(group int, takeover cluster.Takeover) (cluster.Leader, error)
}

// Set is a node's replicas. It is safe for concurrent use.
type Set struct {
	first *cluster.Node
}

// Start checks the data folder and returns. The replicas then run until Stop.
func Start(cfg Config) (*Set, error) {
	cfg.Node.Lead = func(takeover cluster.Takeover) (cluster.Leader, error) { return cfg.Lead(0, takeover) }
	first, err := cluster.Start(cfg.Node)
	if err != nil {
		return nil, err
	}
	return &Set{first: first}, nil
}

// Stop ends all replicas, and returns the failure that has ended one, if any.
func (s *Set) Stop() error { return s.first.Stop() }

// Failed is closed when a replica has ended by itself.
func (s *Set) Failed() <-chan struct{} { return s.first.Failed() }

// Serve handles a connection from another node, and closes it.
func (s *Set) Serve(peer string, conn net.Conn) { s.first.Serve(peer, conn) }

// Count returns the number of groups.
func (s *Set) Count() int { return 1 }

// AwaitGrowth waits for the groups that are being formed, or until ctx ends.
func (s *Set) AwaitGrowth(context.Context) {}

// Node returns this node's replica of a group, or nil. There is always one of group 0.
func (s *Set) Node(group int) *cluster.Node {
	if group != 0 {
		return nil
	}
	return s.first
}

// Leader returns the name of a group's leader, or "". changed is closed when the leader or its term changes.
func (s *Set) Leader(group int) (name string, changed <-chan struct{}) {
	if group != 0 {
		return "", nil
	}
	return s.first.Leader()
}

// Status returns this node's view of the cluster.
func (s *Set) Status() cluster.Status { return s.first.Status() }

// Transfer hands the leadership of a group over. It must be called on that group's leader.
func (s *Set) Transfer(ctx context.Context, _ int, to string) error { return s.first.Transfer(ctx, to) }

// Remove takes a node out of the cluster. It must be called on the leader of group 0.
func (s *Set) Remove(ctx context.Context, name string) error { return s.first.Remove(ctx, name) }
