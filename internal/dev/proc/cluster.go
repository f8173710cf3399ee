package proc

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
)

// ClusterTimeout limits the wait for a cluster to form, elect a leader or catch up. That may take several elections.
const ClusterTimeout = 2 * time.Minute

// Cluster is the nodes of one cluster. Use it from one goroutine at a time.
type Cluster []*Node

// NewCluster configures nodes on 127.0.0.1, 127.0.0.2 and so on, and starts none. Each is named after its host, and has a folder in dir.
func NewCluster(binary, dir string, size int, ports *Ports, flags ...string) (Cluster, error) {
	c := make(Cluster, size)
	for i := range c {
		n := &Node{Name: fmt.Sprint("127.0.0.", i+1), Binary: binary, Dir: filepath.Join(dir, fmt.Sprint(i+1)), Flags: slices.Clone(flags)}
		if err := ports.Assign(n.Name, &n.AMQP, &n.HTTP, &n.MQTT, &n.Peer); err != nil {
			return nil, err
		}
		c[i] = n
	}
	return c, c.SetPeers(dir)
}

// SetPeers gives each node the peer addresses of all, and a new shared secret in dir.
func (c Cluster) SetPeers(dir string) error {
	peers := make([]string, len(c))
	for i, n := range c {
		if peers[i] = n.Peer; !strings.HasPrefix(n.Peer, n.Name+":") {
			peers[i] = n.Name + "=" + n.Peer
		}
	}
	secret, err := NewSecretFile(dir)
	for _, n := range c {
		n.Peers, n.SecretFile = strings.Join(peers, ","), secret
	}
	return err
}

// NewSecretFile writes a new cluster secret to a file in dir, and returns its path.
func NewSecretFile(dir string) (string, error) {
	path := filepath.Join(dir, "secret")
	return path, os.WriteFile(path, []byte(rand.Text()+rand.Text()+"\n"), 0o600)
}

// Start starts all nodes, and does not wait for them.
func (c Cluster) Start() error {
	for _, n := range c {
		if err := n.Start(); err != nil {
			return err
		}
	}
	return nil
}

// Signal sends a signal to all running nodes.
func (c Cluster) Signal(s syscall.Signal) {
	for _, n := range c {
		n.Signal(s)
	}
}

// Kill kills all running nodes, and waits for them to exit.
func (c Cluster) Kill() {
	c.Signal(syscall.SIGKILL) // all at once, so that the survivors hold no election
	for _, n := range c {
		n.Kill()
	}
}

func (c Cluster) active() Cluster {
	return slices.DeleteFunc(slices.Clone(c), func(n *Node) bool { return !n.Active() })
}

// Processes returns the processes of the active nodes.
func (c Cluster) Processes() (all []*Process) {
	for _, n := range c.active() {
		all = append(all, n.Process)
	}
	return all
}

// Await polls until check returns nil. It gives up after ClusterTimeout, or as soon as an active node exits.
func (c Cluster) Await(ctx context.Context, check func() error) error {
	return await(ctx, ClusterTimeout, c.Processes(), check)
}

// AwaitLeader waits until an active node leads and serves clients, and returns it. The nodes need HTTP ports.
func (c Cluster) AwaitLeader(ctx context.Context) (leader *Node, err error) {
	err = c.Await(ctx, func() (err error) {
		leader, err = c.findLeader(ctx)
		return err
	})
	return leader, err
}

// AwaitReady is like AwaitLeader, but also waits until all active nodes are ready voters that have caught up with that leader.
func (c Cluster) AwaitReady(ctx context.Context) (leader *Node, err error) {
	err = c.Await(ctx, func() (err error) {
		if leader, err = c.findLeader(ctx); err != nil {
			return err
		}
		view, err := leader.Status(ctx)
		if err != nil {
			return err
		}
		for _, n := range c.active() {
			if err := errors.Join(n.checkFollows(ctx, view), n.CheckVoter(view.Members)); err != nil {
				return err
			}
		}
		return nil
	})
	return leader, err
}

// findLeader returns the active node that leads in the highest term that any active node knows.
func (c Cluster) findLeader(ctx context.Context) (*Node, error) {
	var leader *Node
	var term uint64
	for _, n := range c.active() {
		status, err := n.Status(ctx)
		if err != nil {
			continue // it may be starting
		}
		if status.Term > term {
			leader, term = nil, status.Term
		}
		if status.Term == term && status.Role == api.RoleLeader {
			leader = n
		}
	}
	if leader == nil {
		return nil, errors.New("no node leads")
	}
	return leader, leader.Probe("leader")
}

// CheckVoter returns an error unless members lists the node exactly once, as a voter that has caught up. An emptied node is listed
// twice until it has replaced its old membership.
func (n *Node) CheckVoter(members []api.MemberStatus) error {
	found := slices.DeleteFunc(slices.Clone(members), func(m api.MemberStatus) bool { return m.Name != n.Name })
	if len(found) != 1 || !found[0].Up || !found[0].CaughtUp || !found[0].Votes() {
		return fmt.Errorf("node %s is not a voter that has caught up: %+v", n, found)
	}
	return nil
}

// checkFollows returns an error unless the node is a ready voter that agrees with the leader's view.
func (n *Node) checkFollows(ctx context.Context, leader api.ClusterStatus) error {
	own, err := n.Status(ctx)
	if err != nil {
		return err
	}
	if own.Leader != leader.Node || own.Term != leader.Term || own.Role != api.RoleLeader && own.Role != api.RoleFollower {
		return fmt.Errorf("node %s is a %s and sees leader %q in term %d", n, own.Role, own.Leader, own.Term)
	}
	return n.Probe("ready")
}
