package brokertest

import (
	"context"
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

// StartGroups starts a cluster of nodes with several raft groups, and calls [Cluster.AwaitGroups].
func StartGroups(t testing.TB, nodes, groups int, flags ...string) *Cluster {
	t.Helper()
	c := NewClusterOf(t, nodes, append([]string{"--cluster-groups", fmt.Sprint(groups)}, flags...)...)
	for _, n := range c.Nodes {
		n.Launch(t)
	}
	c.AwaitGroups(t, groups)
	return c
}

// AwaitGroups waits until all active nodes are ready and agree on the leader of each group, and the groups' replicas on active nodes
// have caught up. It returns the groups.
func (c *Cluster) AwaitGroups(t testing.TB, count int) (groups []api.GroupStatus) {
	t.Helper()
	err := c.inner.Await(context.Background(), func() error {
		groups = nil
		for _, n := range c.Active() {
			status, err := n.TryStatus()
			if err != nil {
				return err
			}
			if len(status.Groups) != count {
				return fmt.Errorf("node %s sees %d groups", n.Name, len(status.Groups))
			}
			for i, g := range status.Groups {
				if err := c.checkGroup(&g); err != nil {
					return fmt.Errorf("node %s: %w", n.Name, err)
				}
				if groups != nil && groups[i].Leader != g.Leader {
					return fmt.Errorf("the nodes disagree on the leader of group %d", i)
				}
			}
			if err := n.Probe("ready"); err != nil {
				return err
			}
			groups = status.Groups
		}
		return nil
	})
	c.checkWait(t, fmt.Sprint(count, " groups"), err)
	return groups
}

func (c *Cluster) checkGroup(g *api.GroupStatus) error {
	if !c.isActive(g.Leader) {
		return fmt.Errorf("group %d has the leader %q", g.Group, g.Leader)
	}
	for _, m := range g.Members {
		if c.isActive(m.Name) && (!m.CaughtUp || g.Group != 0 && m.Role == api.RoleLearner) {
			return fmt.Errorf("group %d has the replica %+v", g.Group, m)
		}
	}
	return nil
}

func (c *Cluster) isActive(name string) bool {
	n := c.Node(name)
	return n != nil && n.Active()
}

// Node returns the node with a name, or nil.
func (c *Cluster) Node(name string) *Node {
	for _, n := range c.Nodes {
		if n.Name == name {
			return n
		}
	}
	return nil
}
