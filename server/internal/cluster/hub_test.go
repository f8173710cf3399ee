package cluster_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

// withHubs runs a test with several groups, whose machines of the same name share a hub. The first group's network carries the trunks.
func withHubs(t *testing.T, count int, test func(groups []*simtest.Sim)) {
	hubs := make([]cluster.Hub, 3)
	var groups []*simtest.Sim
	for range count {
		s := simtest.New(t, "abc")
		defer s.End()
		for i, m := range s.Machines {
			m.SegmentSize, m.Hub = 1<<15, &hubs[i]
		}
		s.StartAll()
		groups = append(groups, s)
		simtest.Pass(time.Duration(len(groups)) * 50 * time.Millisecond) // so the groups are elected in odd and even ticks
	}
	test(groups)
}

func TestIdleGroupsShareTheirWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withHubs(t, 4, func(groups []*simtest.Sim) {
			simtest.Pass(2 * time.Second)
			for _, s := range groups {
				s.Writes.Store(0)
			}
			simtest.Pass(5 * time.Second)
			// In each second: ten heartbeats to each of two followers, their answers, and two reports from each to both others.
			if n := groups[0].Writes.Load(); n > 5*(40+8)*3/2 { // a busy machine splits some
				t.Errorf("%d writes in 5 s", n)
			}
			for i, s := range groups {
				if st := s.Machines[1].Status(); i > 0 && s.Writes.Load() > 0 || st.MayFail != 1 || !s.Machines[0].Serving().Leads() {
					t.Errorf("group %d: %d writes on its own connections, and the status %+v", i, s.Writes.Load(), st)
				}
			}
			for _, s := range groups {
				s.Machines[2].Setting.Store(1)
			}
			simtest.Pass(4 * time.Second)
			for i, s := range groups {
				if got := s.Machines[1].Status().Members[2].Differs; !slices.Equal(got, []string{"setting"}) {
					t.Errorf("group %d: c differs in %q", i, got)
				}
			}
		})
	})
}

func TestGroupsOfAHubFailAndRecoverAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withHubs(t, 3, func(groups []*simtest.Sim) {
			s, other := groups[1], groups[2]
			term, old := other.Leader().Status().Term, s.Leader()
			old.Declare()
			old.Send("1")
			old.Kill()
			old.Empty()
			old.Start() // under a new id, beside a trunk that has stayed open
			s.AwaitEqual()
			s.WantContents("1")

			groups[0].Isolate(groups[0].Machines[0]) // the other groups fall back on their own connections
			simtest.Pass(3 * time.Second)
			if st := other.Leader().Status(); st.Term != term || st.MayFail != 1 {
				t.Errorf("another group had term %d, and now has the status %+v", term, st)
			}
		})
	})
}

func TestSkippedTicksDoNotMoveElections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withHubs(t, 2, func(groups []*simtest.Sim) {
			const tick, step = cluster.DefaultElectionTimeout / 6, 5 * time.Millisecond
			s := groups[1]
			for round := range 12 {
				s.AwaitHealthy()
				simtest.Pass(time.Second + time.Duration(round)*tick/3)
				old := s.Leader()
				synctest.Wait()            // for the answers to a heartbeat of this instant
				for _, g := range groups { // the trunks too
					g.Isolate(g.Machines[slices.Index(s.Machines, old)])
				}
				heartbeat := old.Node().Answered()
				for !slices.ContainsFunc(s.Others(old), func(m *simtest.Machine) bool { return m.Status().Leader != old.Name }) && time.Since(heartbeat) < time.Minute {
					simtest.Pass(step)
				}
				if waited := time.Since(heartbeat); waited < 5*tick || waited > 11*tick+step {
					t.Errorf("round %d: an election began %v after the last heartbeat, want 5 to 11 ticks of %v", round, waited, tick)
				}
				s.Await("another leader", func() bool { return s.Leader() != old })
				for _, g := range groups {
					g.Heal()
				}
			}
		})
	})
}

// Fake time stands still while a goroutine waits for a mutex, so this test uses real time.
func TestHeldMutexDelaysNoOtherGroup(t *testing.T) {
	withHubs(t, 2, func(groups []*simtest.Sim) {
		for _, m := range groups[0].Machines {
			defer m.Node().Freeze()()
		}
		frozen := time.Now()
		brokertest.Eventually(t, "later heartbeats are answered", func() bool {
			return slices.ContainsFunc(groups[1].Machines, func(m *simtest.Machine) bool { return m.Node().Answered().Sub(frozen) > time.Second/2 })
		})
	})
}
