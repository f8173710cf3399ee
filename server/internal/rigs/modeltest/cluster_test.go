package modeltest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// cluster is the three nodes of a run. The winner of an election depends on timing, so steps name nodes by their roles.
type cluster struct {
	*brokertest.Cluster
	t      testing.TB       // its Fatal ends the run, not the test
	leader *brokertest.Node // nil during a planned change. With several groups it is a node that clients use
	term   uint64           // the leader's
	lost   int              // how often the nodes had lost a leader when it took over
	// spare is the follower that clients do not use, so that they notice nothing when it ends. Only this node is ever missing.
	spare *brokertest.Node
	// repairLog is what nodes have logged while they repaired planned damage. Its errors are expected.
	repairLog string
}

// errDisturbed marks a failure that an unplanned election may explain.
var errDisturbed = errors.New("an unplanned election")

// runTest turns the fatal errors of package brokertest into failures of the run.
type runTest struct {
	testing.TB
	run *run
}

func (t runTest) Fatal(args ...any)                 { t.run.failf("%s", fmt.Sprint(args...)) }
func (t runTest) Fatalf(format string, args ...any) { t.run.failf(format, args...) }

func (r *run) startCluster() {
	var settings [3][]string
	for i := range settings {
		settings[i] = []string{"--checkpoint-every", pick(r, "20ms", "100ms", brokertest.Never), "--direct-writes", pick(r, "auto", "always")}
	}
	r.plan("serve on three nodes: %v", settings)
	t := runTest{r.clusterTest, r}
	// The model has no clock, so a new leader must publish wills at once.
	common := []string{"--segment-size", fmt.Sprint(segmentBytes), "--retain-bytes", fmt.Sprint(historyBytes), "--mqtt-will-grace", "0", "--stomp", "127.0.0.1:0", "--stream", "127.0.0.1:0"}
	if r.groupCount > 0 {
		common = append(common, "--cluster-groups", fmt.Sprint(r.groupCount), "--cluster-rebalance-after", "0")
		r.groups = &leadership{}
	}
	r.m.Clustered, r.saved.Clustered = true, true
	r.cluster = &cluster{Cluster: brokertest.NewCluster(t), t: t}
	for i, n := range r.cluster.Nodes {
		n.Binary, n.Dir, n.Flags = r.binary, r.newFolder(), slices.Concat(fixedFlags, common, settings[i], r.flags)
	}
	r.cluster.Start(t)
	r.cluster.spare = r.cluster.Nodes[0]
	r.findLeader()
	if r.groups != nil {
		r.startGroups()
	}
}

// chooseTransient makes one in n messages or exchanges transient. A cluster must keep those, so there it is one in two.
func (r *run) chooseTransient(n int) bool {
	if r.m.Clustered {
		n = 2
	}
	return r.oneIn(n)
}

// findLeader waits for the end of a planned change, and chooses the nodes that clients use.
func (r *run) findLeader() {
	if r.groups != nil {
		r.findLeaders()
		return
	}
	c := r.cluster
	leader := c.AwaitReady(c.t)
	followers := c.Others(leader)
	if second := r.oneIn(2); !followers[1].Running() || second && followers[0].Running() {
		slices.Reverse(followers)
	}
	c.leader, c.term, c.spare = leader, leader.Status(c.t).Term, followers[0]
	c.lost = c.lostLeaders()
	r.broker, r.dir, r.entries = leader.Broker, leader.Dir, nil
	r.running.Store(r.broker)
	for _, n := range []*brokertest.Node{leader, followers[1]} {
		r.entries = append(r.entries, entry{amqp: n.AMQP, api: n.API, mqtt: n.MQTT, broker: n.Broker})
	}
}

// giveUpLeader begins a planned change, and returns the node that has led until now. With several groups that is the spare.
func (r *run) giveUpLeader() *brokertest.Node {
	c := r.cluster
	if !r.undisturbed() {
		r.failf("a leader has changed outside the plan")
	}
	leader := c.leader
	if c.leader = nil; r.groups != nil {
		return c.spare
	}
	return leader
}

// undisturbed reports whether the leader is still in the term that the last planned change began.
func (r *run) undisturbed() bool {
	c := r.cluster
	if r.groups != nil {
		return r.groups.undisturbed(c)
	}
	status, err := c.leader.TryStatus()
	return err == nil && status.Role == "leader" && status.Term == c.term
}

// lostLeaders counts how often a follower has given its leader up. It then closes its clients, even if the leader stays.
func (c *cluster) lostLeaders() (count int) {
	for _, n := range c.Nodes {
		count += strings.Count(n.Log(), "this node has lost its leader")
	}
	return count
}

// disturbed reports whether a healthy cluster has had an election, or the beginning of one, outside the plan.
func (r *run) disturbed() bool {
	c := r.cluster
	ended := func(n *brokertest.Node) bool { return !n.Running() }
	if c.leader == nil || slices.ContainsFunc(c.Active(), ended) || r.reportedError() {
		return false
	}
	return !r.undisturbed() || c.lostLeaders() > c.lost
}

// unreplicated describes the records that a running node lacks.
func (r *run) unreplicated() string {
	c := r.cluster
	if r.groups != nil {
		return r.groups.unreplicated(c)
	}
	return c.lagging(c.leader.Status(c.t).Members)
}

func (c *cluster) lagging(members []api.MemberStatus) string {
	for _, m := range members {
		if m.Lag > 0 && (m.Name != c.spare.Name || c.spare.Running()) {
			return fmt.Sprintf("node %s lacks %d records", m.Name, m.Lag)
		}
	}
	return ""
}

// playEssentials makes sure that even a short run has erased a message, and lost a disk, a leader and its indexes. All nodes run afterwards.
func (r *run) playEssentials() {
	essentials := []string{
		"transfer leadership", "kill the leader right after an answer", "start all nodes without their indexes",
		"erase", "back up and restore the cluster", "damage a follower's log", "empty a follower",
	}
	for _, op := range r.operations() {
		if slices.Contains(essentials, op.name) && r.played[op.name] == 0 && r.attempt(op.play) {
			r.played[op.name]++
		}
	}
	r.attempt(startMissingNode)
}

func (r *run) shutDownCluster() {
	if r.groups != nil {
		r.groups.ending = r.allGroups()
	}
	r.expectClosing()
	r.giveUpLeader()
	r.cluster.Stop(r.cluster.t)
	r.ended()
	for _, n := range r.cluster.Nodes {
		r.dir = n.Dir
		r.verify()
	}
}

// withAllNodes starts the missing node before an operation that ends the leader, so that a majority remains.
func withAllNodes(play func(*run)) func(*run) {
	return func(r *run) {
		r.attempt(startMissingNode)
		play(r)
	}
}

func startMissingNode(r *run) {
	c := r.cluster
	r.skipUnless(!c.spare.Running())
	r.plan("start the missing node")
	c.Start(c.t)
	if r.groups != nil {
		r.awaitGroups()
	}
}

func endFollower(r *run) {
	c := r.cluster
	r.skipUnless(c.spare.Running())
	crash, withoutIndex := r.oneIn(2), r.oneIn(4)
	r.plan("end a follower: kill -9 %v, delete its index %v", crash, withoutIndex)
	if crash {
		c.spare.Kill()
	} else {
		r.expect("exit code of a clean stop", c.spare.Stop(), 0)
	}
	if withoutIndex {
		r.deleteIndexes(c.spare)
	}
}

func (r *run) deleteIndexes(n *brokertest.Node) {
	for group := range max(r.groupCount, 1) {
		r.must(os.RemoveAll(filepath.Join(groupFolder(n, group), "index")))
	}
}

func groupFolder(n *brokertest.Node, group int) string {
	if group == 0 {
		return n.Dir
	}
	return filepath.Join(n.Dir, "groups", fmt.Sprint(group))
}

func emptyFollower(r *run) {
	r.plan("kill a follower and delete its folder")
	r.cluster.spare.Empty(r.cluster.t)
}

// transfer hands over to the node that clients do not use if it runs, since that one has the most eventful past.
func transfer(r *run) {
	c := r.cluster
	var to *brokertest.Node
	if !r.oneIn(3) && c.spare.Running() {
		to = c.spare
	}
	r.calm(false)
	r.checkAll()
	r.m.Restart(false)
	r.plan("transfer leadership, to a named node %v", to != nil)
	r.expectClosing()
	r.giveUpLeader()
	c.Transfer(c.t, to)
	r.ended()
	r.resume(r.dir)
}

func killAllNodes(r *run) { r.killAllNodes(false) }

// rebuildAllNodes leaves the nodes nothing but their logs, whose oldest files they are compacting or have deleted.
func rebuildAllNodes(r *run) {
	r.attempt(fillHistory)
	r.killAllNodes(true)
}

func (r *run) killAllNodes(withoutIndexes bool) {
	c := r.cluster
	r.attempt(startMissingNode)
	r.calm(true)
	r.awaitLog()
	r.m.Restart(true)
	r.plan("kill -9 all nodes, delete their indexes %v, start them", withoutIndexes)
	r.giveUpLeader()
	c.Kill()
	r.ended()
	if withoutIndexes {
		for _, n := range c.Nodes {
			r.deleteIndexes(n)
		}
	}
	c.Start(c.t)
	r.resume(r.dir)
}
