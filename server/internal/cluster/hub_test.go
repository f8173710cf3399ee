package cluster_test

import (
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/internal/cluster"
)

type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func (m *machine) shownSettings() map[string]string {
	return map[string]string{"setting": fmt.Sprint(m.setting.Load())}
}

// withHubs runs a test with several groups, whose machines of the same name share a hub. The first group's network carries the trunks.
func withHubs(t *testing.T, count int, test func(groups []*sim)) {
	names, hubs := []string{"a", "b", "c"}, make([]cluster.Hub, 3)
	var groups []*sim
	for range count {
		s := &sim{T: t, cut: make(map[[2]string]bool), pipes: make(map[net.Conn][2]string)}
		defer s.end()
		for i, name := range names {
			s.machines = append(s.machines, &machine{sim: s, name: name, data: t.TempDir(), peers: names, segmentSize: 1 << 15, hub: &hubs[i]})
		}
		s.startAll()
		groups = append(groups, s)
		pass(time.Duration(len(groups)) * 50 * time.Millisecond) // so the groups are elected in odd and even ticks
	}
	test(groups)
}

func TestIdleGroupsShareTheirWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withHubs(t, 4, func(groups []*sim) {
			pass(2 * time.Second)
			for _, s := range groups {
				s.writes.Store(0)
			}
			pass(5 * time.Second)
			// In each second: ten heartbeats to each of two followers, their answers, and two reports from each to both others.
			if n := groups[0].writes.Load(); n > 5*(40+8)*3/2 { // a busy machine splits some
				t.Errorf("%d writes in 5 s", n)
			}
			for i, s := range groups {
				if st := s.machines[1].status(); i > 0 && s.writes.Load() > 0 || st.MayFail != 1 || !s.machines[0].serving.Load().Leads() {
					t.Errorf("group %d: %d writes on its own connections, and the status %+v", i, s.writes.Load(), st)
				}
			}
			for _, s := range groups {
				s.machines[2].setting.Store(1)
			}
			pass(4 * time.Second)
			for i, s := range groups {
				if got := s.machines[1].status().Members[2].Differs; !slices.Equal(got, []string{"setting"}) {
					t.Errorf("group %d: c differs in %q", i, got)
				}
			}
		})
	})
}

func TestGroupsOfAHubFailAndRecoverAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withHubs(t, 3, func(groups []*sim) {
			s, other := groups[1], groups[2]
			term, old := other.leader().status().Term, s.leader()
			old.declare()
			old.send("1")
			old.kill()
			old.empty()
			old.start() // under a new id, beside a trunk that has stayed open
			s.awaitEqual()
			s.wantContents("1")

			groups[0].isolate(groups[0].machines[0]) // the other groups fall back on their own connections
			pass(3 * time.Second)
			if st := other.leader().status(); st.Term != term || st.MayFail != 1 {
				t.Errorf("another group had term %d, and now has the status %+v", term, st)
			}
		})
	})
}

func TestSkippedTicksDoNotMoveElections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withHubs(t, 2, func(groups []*sim) {
			const tick, step = cluster.DefaultElectionTimeout / 6, 5 * time.Millisecond
			s := groups[1]
			for round := range 12 {
				s.awaitHealthy()
				pass(time.Second + time.Duration(round)*tick/3)
				old := s.leader()
				synctest.Wait()            // for the answers to a heartbeat of this instant
				for _, g := range groups { // the trunks too
					g.isolate(g.machines[slices.Index(s.machines, old)])
				}
				heartbeat := old.node.Load().Answered()
				for !slices.ContainsFunc(s.others(old), func(m *machine) bool { return m.status().Leader != old.name }) && time.Since(heartbeat) < time.Minute {
					pass(step)
				}
				if waited := time.Since(heartbeat); waited < 5*tick || waited > 11*tick+step {
					t.Errorf("round %d: an election began %v after the last heartbeat, want 5 to 11 ticks of %v", round, waited, tick)
				}
				s.await("another leader", func() bool { return s.leader() != old })
				for _, g := range groups {
					g.heal()
				}
			}
		})
	})
}

// Fake time stands still while a goroutine waits for a mutex, so this test uses real time.
func TestHeldMutexDelaysNoOtherGroup(t *testing.T) {
	withHubs(t, 2, func(groups []*sim) {
		for _, m := range groups[0].machines {
			defer m.node.Load().Freeze()()
		}
		frozen := time.Now()
		brokertest.Eventually(t, "later heartbeats are answered", func() bool {
			return slices.ContainsFunc(groups[1].machines, func(m *machine) bool { return m.node.Load().Answered().Sub(frozen) > time.Second/2 })
		})
	})
}
