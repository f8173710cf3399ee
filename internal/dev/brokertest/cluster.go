package brokertest

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// ClusterTimeout is how long a test waits for a cluster to form, elect a leader or catch up.
const ClusterTimeout = proc.ClusterTimeout

// Cluster is several broker processes on 127.0.0.1, 127.0.0.2 and so on. Use it from one goroutine at a time.
//
// A busy machine can cause an election at any moment, so a node that was the leader may no longer be.
type Cluster struct {
	Nodes []*Node
	inner proc.Cluster // the same nodes
}

// StartCluster starts three nodes with the given flags, and returns once all are voters and ready.
func StartCluster(t testing.TB, flags ...string) *Cluster {
	t.Helper()
	c := NewCluster(t, flags...)
	c.Start(t)
	return c
}

// NewCluster configures three nodes and starts none. The test may change their fields first. When it ends, the running nodes are
// stopped and their logs verified.
func NewCluster(t testing.TB, flags ...string) *Cluster {
	t.Helper()
	return NewClusterOf(t, 3, flags...)
}

// NewClusterOf is NewCluster with any number of nodes.
func NewClusterOf(t testing.TB, size int, flags ...string) *Cluster {
	t.Helper()
	NeedsProcess(t)
	inner, err := proc.NewCluster("", t.TempDir(), size, newPorts(t), flags...)
	check(t, err)
	c := &Cluster{inner: inner}
	for _, n := range inner {
		c.Nodes = append(c.Nodes, &Node{Node: n, URL: "amqp://guest:guest@" + n.AMQP + "/", API: "http://" + n.HTTP})
	}
	t.Cleanup(func() { c.finish(t) })
	return c
}

// NewSecretFile returns the path of a file with a new cluster secret.
func NewSecretFile(t testing.TB) string {
	t.Helper()
	path, err := proc.NewSecretFile(t.TempDir())
	check(t, err)
	return path
}

// Start starts the nodes that are not running, and waits until all are voters and ready.
func (c *Cluster) Start(t testing.TB) {
	t.Helper()
	for _, n := range c.Nodes {
		if !n.Running() {
			n.Launch(t)
		}
	}
	c.AwaitReady(t)
}

// Active returns the nodes that the test has started, and has not ended or paused since.
func (c *Cluster) Active() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.Active() })
}

// Others returns all nodes but one, running or not.
func (c *Cluster) Others(but *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == but })
}

// AwaitReady waits until the active nodes are ready voters that have caught up with the same leader, and returns that leader.
func (c *Cluster) AwaitReady(t testing.TB) *Node {
	t.Helper()
	leader, err := c.inner.AwaitReady(context.Background())
	c.checkWait(t, "a ready cluster", err)
	return c.Node(leader.Name)
}

// Leader waits until an active node leads and serves clients, and returns it.
func (c *Cluster) Leader(t testing.TB) *Node {
	t.Helper()
	leader, err := c.inner.AwaitLeader(context.Background())
	c.checkWait(t, "a leader", err)
	return c.Node(leader.Name)
}

// Follower is like AwaitReady, but returns an active node that does not lead.
func (c *Cluster) Follower(t testing.TB) *Node {
	t.Helper()
	leader := c.AwaitReady(t)
	for _, n := range c.Active() {
		if n != leader {
			return n
		}
	}
	t.Fatal("only the leader is active")
	return nil
}

// Transfer hands leadership over to a node, and returns it once the cluster is ready again. If to is nil, the leader chooses
// another node. Transfer does nothing if to already leads.
func (c *Cluster) Transfer(t testing.TB, to *Node) *Node {
	t.Helper()
	first, request := c.AwaitReady(t), map[string]string{}
	if to != nil {
		request["node"] = to.Name
	}
	leader := first
	done := func() bool { return leader == to || to == nil && leader != first }
	var err error
	for attempt := 0; !done(); attempt++ {
		if attempt == 5 { // on a busy machine a transfer can time out, or another node can win the election
			t.Fatalf("%s still leads after %d transfers; the last error was: %v", leader.Name, attempt, err)
		}
		err = leader.Request(http.MethodPost, "/api/cluster/transfer", request, nil)
		leader = c.AwaitReady(t)
	}
	return leader
}

// checkWait fails the test, with each active node's view of the cluster, if a wait has failed.
func (c *Cluster) checkWait(t testing.TB, what string, err error) {
	t.Helper()
	if err == nil {
		return
	}
	var views strings.Builder
	for _, n := range c.Active() {
		if status, err := n.TryStatus(); err != nil {
			fmt.Fprintln(&views, err)
		} else {
			fmt.Fprintf(&views, "%+v\n", status)
		}
	}
	t.Fatalf("waiting for %s: %v\n%s", what, err, &views)
}

// Stop stops all running nodes at the same time, and fails the test unless each stops cleanly.
func (c *Cluster) Stop(t testing.TB) {
	t.Helper()
	var stops sync.WaitGroup
	for _, n := range c.running() {
		stops.Go(func() {
			if code := n.Stop(); code != 0 {
				t.Errorf("clean stop of node %s: exit code %d", n.Name, code)
			}
		})
	}
	stops.Wait()
}

// Kill kills all running nodes.
func (c *Cluster) Kill() { c.inner.Kill() }

func (c *Cluster) running() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.Running() })
}

// finish stops the nodes after a test and reports an unclean stop, a damaged log, a panic or a data race.
func (c *Cluster) finish(t testing.TB) {
	running := c.running()
	c.Stop(t)
	for _, n := range running {
		if logs, _ := filepath.Glob(filepath.Join(n.Dir, "log", "*.seg")); len(logs) > 0 { // a node that never joined has none
			n.VerifyLog(t)
		}
	}
	for _, n := range c.Nodes {
		if fault := ProcessFault(n.Log()); fault != "" {
			t.Errorf("node %s: %s", n.Name, fault)
		}
	}
	if t.Failed() {
		for _, n := range c.Nodes {
			t.Logf("stderr of node %s:\n%s", n.Name, n.Log())
		}
	}
}
