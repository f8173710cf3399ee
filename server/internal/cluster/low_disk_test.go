package cluster_test

import (
	"testing"
	"time"
)

func TestFullLeaderHandsOverAtOnceOnlyToANodeWithAmpleRoom(t *testing.T) {
	const limit = 1 << 20
	for name, c := range map[string]struct {
		room            uint64
		atLeast, atMost time.Duration
	}{
		"ample":  {1 << 30, 0, 10 * time.Second},
		"little": {40 << 10, 55 * time.Second, 75 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			evenCluster(t, func(s *sim) {
				leader := s.leader()
				for range 150 {
					leader.send(noise(9 << 10))
				}
				for _, m := range s.others(leader) {
					m.free.Store(limit + c.room)
				}
				pass(15 * time.Second)
				leader.free.Store(limit - 1)
				began := time.Now()
				for s.leader() == leader && time.Since(began) <= c.atMost {
					pass(time.Second)
				}
				if took := time.Since(began); took < c.atLeast || took > c.atMost {
					t.Errorf("the full node led for %v", took)
				}
			})
		})
	}
}
