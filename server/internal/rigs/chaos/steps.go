//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/seaweed"
	"github.com/millrace-mq/millrace/segment"
)

// The steps of which faults are made.

// each runs a step for each node.
func (r *run) each(what string, nodes []*node, step func(*node) error) {
	for _, n := range nodes {
		r.note("%s: node %s", what, n)
		r.do(func() error { return step(n) })
	}
}

func (r *run) start(nodes ...*node) {
	r.each("start", nodes, func(n *node) error { return n.start(r.fail) })
}

func (r *run) signal(s syscall.Signal, nodes ...*node) {
	r.each(fmt.Sprintf("signal %q", s), nodes, func(n *node) error {
		n.signal(s)
		return nil
	})
}

// awaitExit waits for a node's process to end, and checks its exit code.
func (r *run) awaitExit(n *node, want int) {
	r.do(func() error {
		ctx, cancel := context.WithTimeout(r.ctx, r.timeout)
		defer cancel()
		code, err := n.wait(ctx)
		if err == nil && code != want {
			err = fmt.Errorf("node %s ended with exit code %d, want %d", n, code, want)
		}
		return err
	})
}

func (r *run) kill(nodes ...*node) {
	r.signal(syscall.SIGKILL, nodes...)
	for _, n := range nodes {
		r.awaitExit(n, -1)
	}
}

// suspend sends SIGSTOP, and waits until all threads have stopped. On a busy machine that takes a while.
func (r *run) suspend(nodes ...*node) {
	r.signal(syscall.SIGSTOP, nodes...)
	r.each("wait until it has stopped", nodes, func(n *node) error {
		var info unix.Siginfo
		return unix.Waitid(unix.P_PID, n.Process.PID(), &info, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil)
	})
}

// terminate stops nodes in good order, one after the other.
func (r *run) terminate(nodes ...*node) {
	for _, n := range nodes {
		r.signal(syscall.SIGTERM, n)
		r.awaitExit(n, 0)
	}
}

// transfer makes a node the leader of the round's group.
func (r *run) transfer(to *node) {
	r.note("transfer to node %s", to)
	r.await("node "+to.Name+" to take over", func(ctx context.Context) error {
		r.awaitHealthy()
		if r.leader(r.target) == to {
			return nil
		}
		body := fmt.Sprintf(`{"node": %q}`, to)
		if r.target > 0 {
			body = fmt.Sprintf(`{"node": %q, "group": %d}`, to, r.target)
		}
		_, err := r.leader(r.target).Request(ctx, http.MethodPost, "/api/cluster/transfer", body)
		return err
	})
}

func (r *run) cut(links ...link) {
	r.note("cut %v", links)
	r.do(func() error { return r.network.cut(links...) })
}

func (l link) String() string { return l.from.Name + ">" + l.to.Name }

// filter applies a rule of the firewall between a node and all others.
func (r *run) filter(rule string, n *node) {
	r.each(rule, []*node{n}, func(n *node) error { return r.firewall.add(rule, between(n, r.others(n)...)) })
}

// breakDNS makes the name server fail in one of its ways.
func (r *run) breakDNS() {
	modes := []int32{dnsSilent, dnsSilent, dnsFails, dnsNoSuchName}
	mode := modes[r.rand.IntN(len(modes))]
	r.note("break DNS: response code %d", mode)
	r.nameServer.mode.Store(mode)
}

// isolate cuts a node off from all others.
func (r *run) isolate(n *node) {
	r.cut(between(n, r.others(n)...)...)
	r.expectNoConfirms(n)
}

// expectNoConfirms declares that a node reaches no majority of any group until the next heal.
func (r *run) expectNoConfirms(n *node) {
	r.periods++
	for group := range r.groups {
		n.minority[group].Store(r.periods)
	}
}

// cutPower kills nodes and drops what their disks have not synced. The other nodes get no word of it, not even a TCP reset.
func (r *run) cutPower(nodes ...*node) {
	r.signal(syscall.SIGSTOP, nodes...)
	for _, n := range nodes {
		if r.network != nil {
			r.cut(between(n, r.others(n)...)...)
		}
	}
	r.signal(syscall.SIGKILL, nodes...)
	r.each("cut the power", nodes, func(n *node) error { return n.disk.Shutdown() })
	for _, n := range nodes {
		r.awaitExit(n, -1)
	}
	r.each("mount", nodes, func(n *node) error { return n.disk.Remount() })
}

func (r *run) freeze(nodes ...*node) {
	r.each("freeze the disk", nodes, func(n *node) error {
		err := n.disk.Freeze()
		n.frozen = err == nil
		return err
	})
}

func (r *run) slowSyncs(delay time.Duration, nodes ...*node) {
	r.each("delay syncs by "+delay.String(), nodes, func(n *node) error { return n.slowSyncs(delay) })
	for _, n := range nodes {
		r.await("strace to attach to node "+n.Name, func(context.Context) error {
			if out := n.tracer.Output.String(); !strings.Contains(out, "attached") {
				return fmt.Errorf("it printed %q", out)
			}
			return nil
		})
	}
}

// erase deletes a stopped node's data folder, or a path in it.
func (r *run) erase(n *node, path string) {
	r.each("delete "+path, []*node{n}, func(*node) error { return os.RemoveAll(path) })
}

func (r *run) setClocks(offset time.Duration, nodes ...*node) {
	r.each("set the clock's offset to "+offset.String(), nodes, func(n *node) error { return n.setClock(offset) })
}

// flipBits flips a few bits in one of a node's segments of the round's group.
func (r *run) flipBits(n *node) {
	random := rand.New(rand.NewPCG(r.rand.Uint64(), 0)) // the number of attempts must not change the round's later choices
	r.await("a segment with messages", func(context.Context) error {
		files := n.segments(r.target)
		if len(files) == 0 {
			return errors.New("there is none")
		}
		return r.flipBitsIn(files[random.IntN(len(files))], random)
	})
}

// rot flips a few bits in each segment of the older half of a node's log of the round's group.
func (r *run) rot(n *node) {
	random := rand.New(rand.NewPCG(r.rand.Uint64(), 0))
	r.await("an old segment with messages", func(context.Context) error {
		files, err := n.segments(r.target), errors.New("there is none")
		for _, name := range files[:(len(files)+1)/2] {
			if r.flipBitsIn(name, random) == nil { // the node may have deleted the file meanwhile
				err = nil
			}
		}
		return err
	})
}

func (r *run) flipBitsIn(name string, random *rand.Rand) error {
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	used := bytes.LastIndex(text, []byte(bodyPrefix))
	if used <= segment.HeaderSize {
		return errors.New(name + " has none")
	}
	// The first flip hits a message that is likely to be read again.
	places := []int{random.IntN(used), random.IntN(used)}
	if at := bytes.LastIndex(text, []byte(bodyPrefix+backlogQueue)); at >= 0 {
		places[0] = at
	}
	file, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	r.note("flip bits in %s at %v", name, places)
	for _, at := range places {
		if _, err := file.WriteAt([]byte{text[at] ^ 1<<random.IntN(8)}, int64(at)); err != nil {
			return err
		}
	}
	return nil
}

// heal ends the faults of the network and the bucket, pauses, and slow or hanging disks, and starts the members that are down.
func (r *run) heal() {
	r.note("heal")
	for _, n := range r.members {
		for group := range r.groups {
			n.minority[group].Store(0)
		}
	}
	if r.network != nil {
		r.do(r.network.heal)
	}
	if r.firewall != nil {
		r.do(r.firewall.heal)
	}
	r.setOutage(seaweed.None)
	if r.nameServer != nil {
		r.nameServer.mode.Store(dnsWorks)
	}
	for _, n := range r.members {
		n.endSlowSyncs()
		if n.frozen && r.ok() {
			n.frozen = false
			r.do(n.disk.Thaw)
		}
		if n.watcher == nil {
			r.start(n)
		}
		n.signal(syscall.SIGCONT)
	}
}

// The steps by which nodes leave and join.

// removeNode removes a running or stopped member from the cluster, and empties its data folder. A running node must exit by itself.
func (r *run) removeNode(victim *node) {
	if !r.ok() {
		return
	}
	r.note("remove node %s", victim)
	running, via := victim.watcher != nil, r.anyOf(r.others(victim)...)
	if running {
		victim.watcher.expected.Store(true)
	}
	r.await("node "+victim.Name+" to be removed", func(ctx context.Context) error {
		_, err := via.Request(ctx, http.MethodDelete, "/api/cluster/members/"+victim.Name, "")
		if err == nil {
			return nil
		}
		s, statusErr := via.Status(ctx)
		switch {
		case statusErr != nil || s.Leader == "":
		case s.Leader == victim.Name: // the leader of group 0 cannot be removed
			_, statusErr = via.Request(ctx, http.MethodPost, "/api/cluster/transfer", "")
		case !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == victim.Name && m.Role != api.RoleJoining }):
			return nil // an earlier attempt has succeeded without an answer
		}
		return errors.Join(err, statusErr)
	})
	if running {
		r.awaitExit(victim, 1)
	}
	victim.removed.Store(true)
	r.members = r.others(victim)
	r.erase(victim, victim.Dir)
	r.awaitService()
}

// addNodes starts all removed nodes, whose data folders are empty.
func (r *run) addNodes() {
	r.members = slices.Clone(r.all)
	for _, n := range r.all {
		if n.removed.Swap(false) {
			r.start(n)
		}
	}
}

// keepSpareNode adds nodes if a removal would leave too few for a group.
func (r *run) keepSpareNode() {
	if len(r.members) == voters {
		r.addNodes()
		r.awaitHealthy()
	}
}

// runningNode picks a member that runs.
func (r *run) runningNode() *node {
	running := slices.DeleteFunc(slices.Clone(r.members), func(n *node) bool { return n.watcher == nil })
	if len(running) == 0 { // the run has failed, so no step will use the node
		return r.members[0]
	}
	return running[r.rounds%len(running)]
}
