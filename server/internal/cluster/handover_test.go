package cluster_test

import (
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func TestSuccessorIsTheNodeThatStartedLast(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		for i := range 4 {
			leader := s.Leader()
			last := s.Others(leader)[i%2]
			last.Stop()
			last.Start()
			simtest.Pass(3 * time.Second)
			s.Must(leader.Node().Transfer(s.Context(), ""))
			simtest.Pass(100 * time.Millisecond) // Transfer may return before the old leader's broker has stopped
			if s.Leader() != last {
				t.Errorf("%s leads, want %s", s.Leader().Name, last.Name)
			}
		}
	})
}

func TestRollingRestartChangesTheLeaderTwiceOnlyIfItBeginsThere(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		for place, most := range []int{2, 1, 1} {
			leader, changes := s.Leader(), 0
			for _, m := range slices.Insert(s.Others(leader), place, leader) {
				m.Stop()
				m.Start()
				simtest.Pass(3 * time.Second)
				if s.Leader() != leader {
					leader, changes = s.Leader(), changes+1
				}
			}
			if changes > most {
				t.Errorf("%d changes with the leader in place %d, want at most %d", changes, place, most)
			}
		}
	})
}

func TestOnlyAPlannedHandoverWaitsForUnackedMessages(t *testing.T) {
	const wait = 45 * time.Second // longer than a leader bears a hung sync
	for name, c := range map[string]struct {
		cause func(*simtest.Sim, *simtest.Machine)
		waits bool
	}{
		"transfer": {func(s *simtest.Sim, m *simtest.Machine) { s.Must(m.Node().Transfer(s.Context(), "")) }, true},
		"stop":     {func(_ *simtest.Sim, m *simtest.Machine) { m.Stop() }, true},
		"crash during the wait": {func(s *simtest.Sim, m *simtest.Machine) {
			m.Node().Yield("", false)
			simtest.Pass(time.Second)
			m.Kill()
			s.Leader()
		}, false},
		"disk hangs during the wait": {func(s *simtest.Sim, m *simtest.Machine) {
			m.Node().Yield("", false)
			m.Hang()
			defer m.Resume()
			go m.Try("m", time.Second)
			s.Await("another leader", func() bool { return m.Status().Leader != m.Name })
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Running(t, func(s *simtest.Sim) {
				m := s.Others(s.Leader())[0]
				m.Stop()
				m.HandoverWait, m.NeverAcks = wait, true
				m.Start()
				simtest.Pass(3 * time.Second)
				s.Must(s.Leader().Node().Transfer(s.Context(), m.Name))
				simtest.Pass(3 * time.Second)
				began := time.Now()
				c.cause(s, m)
				if took := time.Since(began); took >= wait != c.waits || took > wait+time.Second {
					t.Errorf("the handover took %v", took)
				}
			})
		})
	}
}
