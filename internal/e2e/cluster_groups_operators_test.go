package e2e_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestOperatorsSeeAllGroupsAndThoseThatAreMissing(t *testing.T) {
	t.Parallel()
	c := brokertest.NewClusterOf(t, 5, "--cluster-groups", "3", "--cluster-rebalance-after", "0")
	for _, n := range c.Nodes {
		n.Launch(t)
	}
	voters := make([][]string, 3)
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "three groups with three voters", func() bool {
		status, err := c.Nodes[0].TryStatus()
		if err != nil || len(status.Groups) != len(voters) {
			return false
		}
		for i, g := range status.Groups {
			voters[i] = nil
			for _, m := range g.Members {
				if m.Votes() {
					voters[i] = append(voters[i], m.Name)
				}
			}
			if g.MayFail != 1 || len(voters[i]) != 3 {
				return false
			}
		}
		return true
	})
	// Group 1 loses two voters, of which at most one votes in group 0.
	inGroup0 := func(name string) int { return min(slices.Index(voters[0], name), 0) }
	slices.SortFunc(voters[1], func(a, b string) int { return inGroup0(a) - inGroup0(b) })
	stays := func(n *brokertest.Node) bool { return !slices.Contains(voters[1][:2], n.Name) }
	v := &clusterViewer{T: t, node: c.Nodes[slices.IndexFunc(c.Nodes, stays)]}
	for group := range voters {
		v.await(fmt.Sprintf("vhost add h%d --group %d", group, group), "exit code 0")
		v.await(fmt.Sprintf("permission set guest -p h%d", group), "exit code 0")
		v.await(fmt.Sprintf("queue declare q%d -p h%d", group, group), "exit code 0")
	}
	v.await("queue ls", "q0", "q1", "q2")
	v.await("/api/vhosts/h2", `"group":2`)
	v.await("cluster status", "exit code 0", "GROUP", "h1")
	v.await("/api/log/cat?group=2&kind=topology", "status 200", `"q2"`)
	v.await("/api/log/queue?vhost=h1&name=q1", "status 200")
	v.await("/api/search?text=nothing", "status 200", `{"found":0,"kind":"end"}`)
	v.await("cluster transfer --group 2", "exit code 0", "is the leader of group 2")
	v.await("/api/overview", "status 200", `"queues":3`, `"groups":3`)

	for _, n := range c.Nodes {
		if !stays(n) {
			n.Kill()
		}
	}
	v.await("queue ls", "exit code 1", "q0", "the result is incomplete")
	v.await("queue ls -p h0", "exit code 0", "q0")
	v.await("rabbitmqctl list_vhosts", "exit code 1", "h0", "the result is incomplete")
	v.await("rabbitmqadmin list queues", "exit code 1", "q0", "the result is incomplete")
	v.await("rabbitmqctl list_queues -p h0", "exit code 0", "q0")
	v.await("rabbitmqctl list_users", "exit code 0", "guest")
	v.await("user ls", "exit code 0", "guest")
	v.await("health", "exit code 0")
	v.await("/api/queues/h1", "status 503", "group 1 has no leader")
	v.await("/api/definitions", "status 503")
	v.await("/api/attention", "group-missing")
	v.await("/api/vhosts", `"name":"h1"`)
	v.await("/metrics", `millrace_group_has_leader{raft_group="1"} 0`)
	v.await("cluster status", "exit code 1", "no leader")
}
