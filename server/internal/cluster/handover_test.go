package cluster_test

import (
	"context"
	"slices"
	"testing"
	"time"
)

// FinishDeliveries acts as if a consumer never acked.
func (*server) FinishDeliveries(ctx context.Context) { <-ctx.Done() }

func TestSuccessorIsTheNodeThatStartedLast(t *testing.T) {
	running(t, func(s *sim) {
		for i := range 4 {
			leader := s.leader()
			last := s.others(leader)[i%2]
			last.stop()
			last.start()
			pass(3 * time.Second)
			s.must(leader.node.Load().Transfer(s.Context(), ""))
			pass(100 * time.Millisecond) // Transfer may return before the old leader's broker has stopped
			if s.leader() != last {
				t.Errorf("%s leads, want %s", s.leader().name, last.name)
			}
		}
	})
}

func TestRollingRestartChangesTheLeaderTwiceOnlyIfItBeginsThere(t *testing.T) {
	running(t, func(s *sim) {
		for place, most := range []int{2, 1, 1} {
			leader, changes := s.leader(), 0
			for _, m := range slices.Insert(s.others(leader), place, leader) {
				m.stop()
				m.start()
				pass(3 * time.Second)
				if s.leader() != leader {
					leader, changes = s.leader(), changes+1
				}
			}
			if changes > most {
				t.Errorf("%d changes with the leader in place %d, want at most %d", changes, place, most)
			}
		}
	})
}

func TestOnlyAPlannedHandoverWaitsForUnackedMessages(t *testing.T) {
	const wait = 20 * time.Second
	for name, c := range map[string]struct {
		cause func(*sim, *machine)
		waits bool
	}{
		"transfer": {func(s *sim, m *machine) { s.must(m.node.Load().Transfer(s.Context(), "")) }, true},
		"stop":     {func(_ *sim, m *machine) { m.stop() }, true},
		"crash during the wait": {func(s *sim, m *machine) {
			m.node.Load().Yield("", false)
			pass(time.Second)
			m.kill()
			s.leader()
		}, false},
		"disk hangs during the wait": {func(s *sim, m *machine) {
			m.node.Load().Yield("", false)
			m.hang()
			defer m.resume()
			go m.try("m", time.Second)
			s.await("another leader", func() bool { return m.status().Leader != m.name })
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			running(t, func(s *sim) {
				m := s.others(s.leader())[0]
				m.stop()
				m.handoverWait = wait
				m.start()
				pass(3 * time.Second)
				s.must(s.leader().node.Load().Transfer(s.Context(), m.name))
				pass(3 * time.Second)
				began := time.Now()
				c.cause(s, m)
				if took := time.Since(began); took >= wait != c.waits || took > wait+time.Second {
					t.Errorf("the handover took %v", took)
				}
			})
		})
	}
}
