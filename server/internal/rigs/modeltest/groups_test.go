package modeltest

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// With several raft groups, a change of leader restarts only the virtual hosts of that group, and the clients of all others must notice
// nothing. So clients use two nodes, and only the spare node ends alone. The plan alone decides which groups the spare leads: those that
// a transfer has given to it. Which of the two others leads a group depends on timing, and no step depends on that.

// leadership says who leads in a cluster with several groups.
type leadership struct {
	settled []api.GroupStatus // as their leaders saw them after the last planned change
	ending  []int             // whose leaders the current operation ends
}

// missingHeader names the groups that an answer does not cover.
const missingHeader = "X-Millrace-Missing-Groups"

// groupOperations replace clusterOperations.
func groupOperations() []operation {
	return []operation{
		{"access", "make a virtual host again in another group", 2, remakeHost},

		{"restarts", "transfer leadership", 6, transferSome},
		{"restarts", "transfer all groups", 1, withAllNodes(transferAll)},
		{"restarts", "stop the leader", 2, endingSpare(restart)},
		{"restarts", "kill the leader right after an answer", 4, endingSpare(killAfterAnswer)},
		{"restarts", "kill the leader before an answer", 3, endingSpare(killBeforeAnswer)},
		{"restarts", "kill all nodes", 1, endingAll(killAllNodes)},
		{"restarts", "start all nodes without their indexes", 1, endingAll(rebuildAllNodes)},
		{"restarts", "back up and restore the cluster", 1, endingAll(backUpAndRestore)},

		{"follower", "stop or kill a follower", 4, onIdleSpare(endFollower)},
		{"follower", "damage a follower's log", 1, onIdleSpare(withAllNodes(damageFollower))},
		{"follower", "empty a follower", 3, onIdleSpare(emptyFollower)},
		{"follower", "start the missing node", 12, startMissingNode},
	}
}

// ends reports whether the current operation ends the broker of a virtual host.
func (r *run) ends(host string) bool {
	h := r.m.Hosts[host]
	return r.groups == nil || h == nil || slices.Contains(r.groups.ending, h.Group)
}

// restartIn restarts the virtual hosts of a model whose broker the current operation ends.
func (r *run) restartIn(m *model.Broker, crash bool) {
	for _, h := range model.Sorted(m.Hosts) {
		if r.ends(h.Name) {
			h.Restart(crash)
		}
	}
}

func (r *run) allGroups() (all []int) {
	for g := range r.groupCount {
		all = append(all, g)
	}
	return all
}

func (r *run) groupsOfSpare() []int {
	return slices.DeleteFunc(r.allGroups(), func(g int) bool { return r.groups.settled[g].Leader != r.cluster.spare.Name })
}

// startGroups spreads the leaders and the virtual hosts of a new cluster.
func (r *run) startGroups() {
	r.attempt(transferAll)
	for _, name := range hostNames[1:] {
		r.attempt(func(r *run) { r.putHost(name, model.Classic) })
	}
	if !r.oneIn(3) { // most steps go to the host with the most queues, and at first that is this one
		r.attempt(func(r *run) { r.remakeHost(r.m.Hosts[hostNames[0]]) })
	}
}

// findLeaders is findLeader for several groups. The spare node stays the same.
func (r *run) findLeaders() {
	c := r.cluster
	r.groups.settled = r.awaitGroups()
	c.lost, r.entries = c.lostLeaders(), nil
	for _, n := range c.Others(c.spare) {
		c.leader, r.broker, r.dir = n, n.Broker, n.Dir // any node will do, since each has all groups
		r.entries = append(r.entries, entry{amqp: n.AMQP, api: n.API, mqtt: n.MQTT, broker: n.Broker})
	}
	r.running.Store(r.broker)
}

// awaitGroups waits until each running node votes in all groups, and returns these as their leaders see them.
func (r *run) awaitGroups() (all []api.GroupStatus) {
	c := r.cluster
	r.within(brokertest.ClusterTimeout, func() string {
		all = c.AwaitGroups(c.t, r.groupCount)
		for g := range all {
			all[g] = c.Node(all[g].Leader).Status(c.t).Groups[g]
			lacks := func(m api.MemberStatus) bool {
				return m.Role != "leader" && m.Role != "follower" || c.Node(m.Name).Running() && !(m.Up && m.CaughtUp)
			}
			if all[g].Leader == "" || len(all[g].Members) != len(c.Nodes) || slices.ContainsFunc(all[g].Members, lacks) {
				return fmt.Sprintf("a group lacks a voter: %+v", all[g])
			}
		}
		return ""
	})
	return all
}

// awaitPreferredLeaders waits for the handovers that follow a restore even without rebalancing. An election on a busy machine cancels them,
// so a timeout is no failure.
func (r *run) awaitPreferredLeaders() {
	deadline := time.Now().Add(brokertest.Timeout)
	elsewhere := func(g api.GroupStatus) bool { return g.Leader != g.Preferred }
	r.within(brokertest.ClusterTimeout, func() string {
		if slices.ContainsFunc(r.awaitGroups(), elsewhere) && time.Now().Before(deadline) {
			return "the founder has not handed over"
		}
		return ""
	})
}

// undisturbed reports whether each leader is still in the term that it had after the last planned change.
func (l *leadership) undisturbed(c *cluster) bool {
	return !slices.ContainsFunc(l.settled, func(g api.GroupStatus) bool {
		status, err := c.Node(g.Leader).TryStatus()
		return err != nil || status.Groups[g.Group].Leader != g.Leader || status.Groups[g.Group].Term != g.Term
	})
}

// unreplicated describes the records that a running node lacks.
func (l *leadership) unreplicated(c *cluster) string {
	for _, g := range l.settled {
		if text := c.lagging(c.Node(g.Leader).Status(c.t).Groups[g.Group].Members); text != "" {
			return fmt.Sprintf("group %d: %s", g.Group, text)
		}
	}
	return ""
}

// endingSpare prepares an operation that ends a leader: the spare node, with some of the groups.
func endingSpare(play func(*run)) func(*run) {
	return func(r *run) {
		if len(r.groupsOfSpare()) == 0 {
			r.attempt(startMissingNode)
			r.attempt(func(r *run) { r.transferGroups(r.someGroups(), r.cluster.spare, true) })
		}
		r.groups.ending = r.groupsOfSpare()
		r.skipUnless(len(r.groups.ending) > 0)
		play(r)
	}
}

// endingAll prepares an operation that ends all nodes. Any of them may lead afterwards, so all groups are then transferred.
func endingAll(play func(*run)) func(*run) {
	return func(r *run) {
		r.groups.ending = r.allGroups()
		play(r)
		r.attempt(transferAll)
	}
}

// onIdleSpare skips an operation unless the spare node leads no group.
func onIdleSpare(play func(*run)) func(*run) {
	return func(r *run) {
		r.skipUnless(len(r.groupsOfSpare()) == 0)
		play(r)
	}
}

// someGroups picks at least one group.
func (r *run) someGroups() []int {
	certain := r.rand.IntN(r.groupCount)
	return slices.DeleteFunc(r.allGroups(), func(g int) bool { return g != certain && !r.oneIn(3) })
}

func transferSome(r *run) {
	spare := r.cluster.spare
	r.transferGroups(r.someGroups(), spare, !r.oneIn(3) && spare.Running())
}

// transferAll ends all connections, so another node can become the spare.
func transferAll(r *run) { r.transferGroups(r.allGroups(), pick(r, r.cluster.Nodes...), false) }

// transferGroups gives each of the groups a new leader. If toSpare is true, that is the spare node unless it leads the group already.
func (r *run) transferGroups(moved []int, spare *brokertest.Node, toSpare bool) {
	c := r.cluster
	r.groups.ending = moved
	r.calm(false)
	r.checkAll()
	r.restartIn(r.m, false)
	r.plan("transfer groups %v; the spare is %s, and may get them: %v", moved, spare.Name, toSpare)
	r.expectClosing()
	r.giveUpLeader()
	c.spare = spare
	for _, g := range moved {
		candidates := c.Others(spare)
		if r.oneIn(2) {
			slices.Reverse(candidates)
		}
		if toSpare {
			candidates = slices.Insert(candidates, 0, spare)
		}
		candidates = slices.DeleteFunc(candidates, func(n *brokertest.Node) bool { return n.Name == r.groups.settled[g].Leader })
		r.transferGroup(g, candidates[0], pick(r, c.Others(spare)...))
	}
	r.ended()
	r.resume(r.dir)
}

func (r *run) transferGroup(group int, to, through *brokertest.Node) {
	var err error
	for range 5 { // on a busy machine a transfer can time out, or another node can win the election
		err = through.Request("POST", "/api/cluster/transfer", object{"group": group, "node": to.Name}, nil)
		if r.awaitGroups()[group].Leader == to.Name {
			return
		}
	}
	r.failf("node %s does not lead group %d after five transfers; the last error was: %v", to.Name, group, err)
}

// place chooses the group of a new virtual host. It names the group in the settings, or leaves the choice to the broker.
func (r *run) place(h *model.Host, settings object) {
	if r.oneIn(2) {
		h.Group = r.m.EmptiestGroup(r.groupCount, h)
		return
	}
	h.Group = r.rand.IntN(r.groupCount)
	settings["group"] = h.Group
}

func remakeHost(r *run) { r.remakeHost(pick(r, model.Sorted(r.m.Hosts)...)) }

// remakeHost deletes a virtual host, and gives its name to a new one in another group.
func (r *run) remakeHost(old *model.Host) {
	r.deleteHost(old.Name)
	r.check()
	r.m.PutHost(old.Name, old.DefaultType)
	h := r.m.Hosts[old.Name]
	h.Group = pickIf(r, r.allGroups(), func(g int) bool { return g != old.Group })
	r.sendHost(h, object{"default_queue_type": h.DefaultType, "group": h.Group}, true)
}

func wantPlacement(m *model.Broker, f *facts) {
	for _, h := range m.Hosts {
		f.add(h.Name, "in group", h.Group)
	}
}

func gotPlacement(r *run, f *facts) {
	var hosts []struct {
		Name  string
		Group int
	}
	r.call("GET", "vhosts?columns=name,group", nil, &hosts)
	for _, h := range hosts {
		f.add(h.Name, "in group", h.Group)
	}
}
