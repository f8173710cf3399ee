//go:build linux

package main

import (
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/seaweed"
)

// fault is one kind of round. inject finds a healthy cluster, and may leave to run.heal whatever that undoes. It never destroys data on
// more than one node.
type fault struct {
	name    string
	needs   feature
	control bool // it exposes a leader that confirms too early
	inject  func(*run, roles)
}

// roles are the voters of the round's group at its beginning. The two followers are in random order.
type roles struct{ leader, follower, other *node }

// silenceLimit is longer than the cluster waits for a silent leader. A fault of a random length up to it may end before, during or after
// an election.
const silenceLimit = 6 * time.Second

var faults = []fault{
	{name: "kill -9 of the leader", inject: func(r *run, n roles) {
		r.kill(n.leader)
		r.outlast()
	}},
	{name: "kill -9 of a follower, for long", inject: func(r *run, n roles) {
		r.kill(n.follower)
		r.awaitService()
		r.pause(4*time.Second, 10*time.Second) // often longer than the history, so the node needs a snapshot
	}},
	{name: "kill -9 of two nodes", inject: func(r *run, n roles) {
		r.kill(r.anyOf(n.leader, n.other), n.follower)
		r.withoutMajority()
	}},
	{name: "kill -9 during a start", inject: func(r *run, n roles) {
		for range 4 {
			r.kill(n.leader)
			r.start(n.leader)
			r.pause(0, 600*time.Millisecond)
		}
	}},
	{name: "SIGTERM of each node in turn", inject: func(r *run, n roles) {
		for _, next := range []*node{n.follower, n.leader, n.other} {
			r.terminate(next)
			r.awaitService()
			r.heal()
			r.awaitHealthy()
		}
	}},
	{name: "SIGSTOP of one node", inject: func(r *run, n roles) {
		r.signal(syscall.SIGSTOP, r.victim(n))
		r.outlast()
	}},
	{name: "SIGSTOP of both followers", control: true, inject: func(r *run, n roles) {
		r.suspend(n.follower, n.other)
		r.withoutMajority()
	}},
	{name: "planned transfer", inject: func(r *run, n roles) {
		r.transfer(n.follower)
		r.awaitService()
	}},

	{name: "partition: leader alone", needs: namespaces, control: true, inject: func(r *run, n roles) {
		r.isolate(n.leader)
		r.outlast()
	}},
	{name: "partition: follower alone", needs: namespaces, inject: func(r *run, n roles) {
		r.isolate(n.follower)
		r.outlast()
	}},
	{name: "partition: one-way", needs: namespaces, inject: func(r *run, n roles) {
		victim, outgoing := r.victim(n), r.rand.IntN(2) == 0
		for _, other := range r.others(victim) {
			if outgoing {
				r.cut(link{victim, other})
			} else {
				r.cut(link{other, victim})
			}
		}
		r.expectNoConfirms(victim)
		r.outlast()
	}},
	{name: "partition: two nodes apart", needs: namespaces, inject: func(r *run, n roles) {
		r.cut(between(r.victim(n), n.other)...)
		r.outlast()
	}},
	{name: "partition: flapping", needs: namespaces, inject: func(r *run, n roles) {
		for _, most := range []time.Duration{time.Second, silenceLimit, time.Second, silenceLimit, time.Second} {
			r.isolate(r.anyOf(n.leader, n.leader, n.follower, n.other))
			r.pause(100*time.Millisecond, most)
			r.heal()
			r.pause(0, 500*time.Millisecond)
		}
	}},
	{name: "partition: all apart", needs: namespaces, control: true, inject: func(r *run, n roles) {
		r.isolate(n.leader)
		r.isolate(n.follower)
		r.withoutMajority()
	}},

	{name: "failing DNS, then a failover", needs: names, inject: func(r *run, n roles) {
		r.breakDNS()
		r.outlast()
		r.kill(n.leader)
		r.outlast()
	}},
	{name: "dropped large packets", needs: filters, inject: func(r *run, n roles) {
		r.filter([]string{dropLargePackets, dropJumboPackets}[r.rand.IntN(2)], r.victim(n))
		r.outlast()
		r.awaitService() // the node still wins votes, which are small
	}},
	{name: "refused new connections", needs: filters, inject: func(r *run, n roles) {
		r.filter([]string{refuseConnections, ignoreConnections}[r.rand.IntN(2)], r.victim(n))
		r.outlast()
		r.kill(n.other) // it returns without a connection to the victim
		r.start(n.other)
		r.outlast()
	}},

	{name: "power cut of one node", needs: disks, inject: func(r *run, n roles) {
		r.cutPower(r.victim(n))
		r.outlast()
	}},
	{name: "power cut of all nodes", needs: disks, inject: func(r *run, n roles) {
		r.cutPower(r.members...)
	}},
	{name: "power cut of all, leader stays off", needs: disks, inject: func(r *run, n roles) {
		r.cutPower(r.members...)
		if r.network != nil {
			r.do(r.network.heal)
		}
		r.start(r.others(n.leader)...) // the two followers alone must have all that was confirmed
		r.outlast()
	}},
	{name: "full disk", needs: disks, inject: func(r *run, n roles) {
		victim := []*node{r.victim(n)}
		r.each("fill the disk", victim, func(n *node) error { return n.disk.Fill(0) })
		r.pause(3*time.Second, 6*time.Second) // the log has room in the files that it has prepared
		r.awaitService()
		r.each("make room", victim, func(n *node) error { return n.disk.Empty() })
	}},
	{name: "hanging disk", needs: disks, inject: func(r *run, n roles) {
		r.freeze(r.victim(n))
		r.outlast()
	}},
	{name: "two hanging disks", needs: disks, control: true, inject: func(r *run, n roles) {
		r.freeze(n.follower, r.anyOf(n.leader, n.other, n.other))
		r.withoutMajority()
	}},
	{name: "failing disk", needs: disks, inject: failDisk},
	{name: "slow syncs on one node", needs: tracing, inject: func(r *run, n roles) {
		r.slowSyncs(time.Duration(200+r.rand.IntN(1800))*time.Millisecond, r.victim(n))
		r.outlast()
		r.awaitService()
	}},
	{name: "slow syncs during an election", needs: tracing, inject: func(r *run, n roles) {
		r.slowSyncs(500*time.Millisecond, n.follower, n.other)
		r.kill(n.leader)
		r.awaitService()
	}},
	{name: "flipped bits", inject: func(r *run, n roles) {
		victim := r.victim(n)
		if r.rand.IntN(2) == 0 {
			r.kill(victim)
		}
		r.damageLog(victim, r.flipBits)
	}},
	{name: "bit rot in old files", inject: func(r *run, n roles) {
		r.damageLog(r.victim(n), r.rot)
	}},
	{name: "emptied disk", inject: func(r *run, n roles) {
		victim := r.victim(n)
		r.kill(victim)
		r.erase(victim, victim.Dir)
		if r.rand.IntN(2) == 0 { // interrupt its joining
			r.start(victim)
			r.pause(0, time.Second)
			r.kill(victim)
		}
		r.heal()
		r.readBacklogFrom(victim)
	}},
	{name: "deleted index", inject: func(r *run, n roles) {
		victim := r.victim(n)
		r.kill(victim)
		r.erase(victim, victim.folder(r.target, "index"))
		r.heal()
		r.readBacklogFrom(victim)
	}},

	{name: "clock jump on all nodes", needs: clocks, inject: func(r *run, n roles) {
		r.setClocks(r.dayEitherWay(), r.members...)
		r.pause(500*time.Millisecond, 1500*time.Millisecond)
		r.readBacklogFrom(n.follower)
		r.setClocks(0, r.members...)
	}},
	{name: "clock jump on one node, restarts", needs: clocks, inject: func(r *run, n roles) {
		victim := r.victim(n)
		r.setClocks(r.dayEitherWay(), victim)
		if r.rand.IntN(2) == 0 {
			r.kill(victim)
		} else {
			r.kill(r.members...)
		}
		r.heal()
		r.readBacklogFrom(victim)
		r.setClocks(0, victim)
	}},

	{name: "bucket outage", needs: backups, inject: func(r *run, n roles) {
		r.breakBucket(seaweed.Disconnected, seaweed.Overloaded, seaweed.Hanging, seaweed.LostReplies)
	}},
	{name: "bucket outage, then a failover", needs: backups, inject: func(r *run, n roles) {
		r.breakBucket(seaweed.Hanging, seaweed.LostReplies) // the next leader meets uploads that were never acknowledged
		if r.rand.IntN(2) == 0 {
			r.kill(n.leader)
		} else {
			r.transfer(n.follower)
		}
		r.outlast()
	}},

	{name: "target emptied", needs: backupFolder, inject: func(r *run, n roles) {
		r.replaceTarget(n, "empty the target", r.disks.empty)
	}},
	{name: "target swapped", needs: backupFolder | mounts, inject: func(r *run, n roles) {
		r.replaceTarget(n, "swap the target for a new disk", r.disks.insert)
	}},
	{name: "target unmounted, mounted late", needs: backupFolder | mounts, inject: unmountTarget},

	// A removed node stays away for one fault of another kind, so that most faults meet all nodes.
	{name: "removal of a live node", needs: severalGroups | spareNodes, inject: func(r *run, n roles) {
		r.keepSpareNode()
		r.removeNode(r.victim(n))
	}},
	{name: "removal of a dead node", needs: severalGroups | spareNodes, inject: func(r *run, n roles) {
		victim := r.victim(n)
		r.keepSpareNode()
		r.kill(victim)
		r.awaitService()
		r.removeNode(victim)
	}},
	{name: "empty nodes join", needs: severalGroups | spareNodes, inject: func(r *run, n roles) {
		if len(r.members) == len(r.all) {
			r.removeNode(r.victim(n))
			r.awaitHealthy()
		}
		r.addNodes()
		if r.rand.IntN(2) == 0 { // interrupt the moves of replicas
			r.pause(0, 2*rebalanceAfter)
			r.kill(r.anyOf(r.members...))
		}
	}},
	{name: "virtual host made again elsewhere", needs: severalGroups, inject: func(r *run, n roles) {
		r.checkFlows(true)
		if r.rand.IntN(2) == 0 { // this node returns with a directory that names the former group
			r.kill(r.victim(n))
		}
		r.recreateHost()
	}},
}

// failDisk makes all I/O of a running node fail. The node must end by itself, with exit code 1.
func failDisk(r *run, n roles) {
	victim := r.victim(n)
	r.each("fail the disk", []*node{victim}, func(n *node) error {
		n.watcher.expected.Store(true)
		return n.disk.Shutdown()
	})
	r.awaitService()
	r.awaitExit(victim, 1)
	r.do(victim.disk.Remount)
}

// damageLog damages the log of a running or stopped node, and then has that node deliver the backlog.
func (r *run) damageLog(victim *node, damage func(*node)) {
	for _, l := range r.loads {
		for _, f := range l.flows {
			f.unordered.Store(l.group == r.target)
			defer f.unordered.Store(false)
		}
	}
	damage(victim)
	r.heal()
	r.awaitService()
	r.readBacklogFrom(victim)
	r.awaitService()
	r.awaitHealthy()

	// Damage that nobody has read may still be there. With the next fault it would make two lost disks, so do what an operator does.
	r.terminate(victim)
	if r.ok() && r.verify(victim) != nil {
		r.erase(victim, victim.Dir)
	}
	r.erase(victim, victim.folder(r.target, damagedFolder))
	r.heal()
	r.checkFlows(true)
}

// victim picks the leader two times in three, and otherwise the first follower.
func (r *run) victim(n roles) *node { return r.anyOf(n.leader, n.leader, n.follower) }

func (r *run) anyOf(nodes ...*node) *node { return nodes[r.rand.IntN(len(nodes))] }

func (r *run) dayEitherWay() time.Duration { return time.Duration(r.rand.IntN(2)*48-24) * time.Hour }

// outlast checks that the majority serves while a fault lasts, and lets the fault last a little longer.
func (r *run) outlast() {
	r.awaitService()
	r.pause(0, 3*time.Second)
}

// withoutMajority checks for a while that no node confirms anything in the round's group.
func (r *run) withoutMajority() {
	r.periods++
	for _, n := range r.members {
		n.minority[r.target].Store(r.periods)
	}
	r.pause(time.Second, silenceLimit)
}

// readBacklogFrom makes a node the leader and drains the backlog, so the oldest messages come from that node's files and by its clock.
func (r *run) readBacklogFrom(n *node) {
	r.transfer(n)
	r.checkFlows(true)
}
