package cluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func TestSlowSyncsOfTheLeaderChangeNoLeader(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		term := leader.Status().Term
		leader.Send("before")
		leader.LogSyncTime.Store(int64(2 * time.Second))
		defer leader.LogSyncTime.Store(0)
		for range 120 {
			if !leader.Try("m", 500*time.Millisecond) {
				t.Fatal("a confirm is late")
			}
			simtest.Pass(500 * time.Millisecond)
		}
		if now := leader.Status().Term; now != term {
			t.Errorf("the term has changed from %d to %d", term, now)
		}
	})
}

func TestLeaderWithHungSyncsGivesWayOnceAppendsBlockOrAfterHalfAMinute(t *testing.T) {
	for name, c := range map[string]struct {
		bodySize    int
		least, most time.Duration
	}{
		"appends go on":           {1, 29 * time.Second, 35 * time.Second},
		"appends wait for a file": {16 << 10, 3 * time.Second, 8 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Running(t, func(s *simtest.Sim) {
				old := s.Leader()
				old.Send("before")
				simtest.Pass(5 * time.Second)
				old.Hang()
				defer old.Resume()
				began := time.Now()
				s.Go(func() {
					for i := 0; i < 50 && old.Try(strings.Repeat("x", c.bodySize), time.Second); i++ {
					}
				})
				s.Await("another leader", func() bool { return old.Status().Leader != old.Name })
				if took := time.Since(began); took < c.least || took > c.most {
					t.Errorf("the leader has given way after %v, want %v to %v", took, c.least, c.most)
				}
				s.Leader().Send("after")
			})
		})
	}
}
