package cluster_test

import (
	"context"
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
			if s.must(leader.node.Load().Transfer(s.Context(), "")); s.leader() != last {
				t.Errorf("%s leads, want %s", s.leader().name, last.name)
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
