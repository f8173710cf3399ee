package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func TestFullLeaderHandsOverAtOnceOnlyToANodeWithAmpleRoom(t *testing.T) {
	for name, c := range map[string]struct {
		room            uint64
		atLeast, atMost time.Duration
	}{
		"ample":  {1 << 30, 0, 10 * time.Second},
		"little": {40 << 10, 55 * time.Second, 75 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			evenCluster(t, func(s *simtest.Sim) {
				leader := s.Leader()
				for range 150 {
					leader.Send(noise(9 << 10))
				}
				for _, m := range s.Others(leader) {
					m.Free.Store(simtest.FreeLimit + c.room)
				}
				simtest.Pass(15 * time.Second)
				leader.Free.Store(simtest.FreeLimit - 1)
				began := time.Now()
				for s.Leader() == leader && time.Since(began) <= c.atMost {
					simtest.Pass(time.Second)
				}
				if took := time.Since(began); took < c.atLeast || took > c.atMost {
					t.Errorf("the full node led for %v", took)
				}
			})
		})
	}
}

// The disks fill before the leader hears of it, so a publish is stuck ahead of all records that could free space.
func TestClusterCommitsAfterTheFollowersThatItNeedsHaveFilledSuddenly(t *testing.T) {
	for name, otherIsDown := range map[string]bool{"both are full": false, "the other is down": true} {
		t.Run(name, func(t *testing.T) {
			evenCluster(t, func(s *simtest.Sim) {
				leader := s.Leader()
				leader.Send("m")
				followers := s.Others(leader)
				if otherIsDown {
					followers[1].Kill()
					followers = followers[:1]
					simtest.Pass(5 * time.Second)
				}
				for _, m := range followers {
					m.Free.Store(1)
				}
				s.Must(leader.Connect(func(c *simtest.Client) (err error) {
					for err == nil && strings.Count(s.Logged(), "falls behind") < len(followers) {
						err = c.Publish("kept", noise(9<<10), time.Minute)
					}
					return err
				}))
			})
		})
	}
}

func TestFullFollowerKeepsItsReserveWhileTheOthersCommit(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		leader := s.Leader()
		full := s.Others(leader)[0]
		full.Free.Store(1)
		for range 30 {
			leader.Send(noise(9 << 10))
		}
		simtest.Pass(time.Minute)
		for _, m := range leader.Status().Members {
			if m.Name == full.Name && m.Lag == 0 {
				t.Errorf("the full follower has caught up: %+v", m)
			}
		}
	})
}

// Another group, or another program, fills the disk.
func TestIdleNodeCompactsWhenItsDiskFills(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		const messages, size = 200, 4000
		leader := s.Leader()
		for range messages {
			leader.Send(noise(size))
			s.Must(leader.Connect(func(c *simtest.Client) error { return c.Publish("churn", noise(size/2), time.Second) }))
		}
		simtest.Pass(time.Minute)
		for _, m := range append(s.Others(leader), leader) {
			before := brokertest.LogBytes(s.T, m.Data)
			m.Free.Store(simtest.FreeLimit + 80<<10)
			simtest.Pass(10 * time.Second)
			if freed := before - brokertest.LogBytes(s.T, m.Data); freed < messages*size/3 {
				t.Errorf("%s has freed %d of %d bytes", m.Name, freed, before)
			}
		}
	})
}

func TestLongCopyOutlastsAFullLeaderAndReleasesSentFiles(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		leader := s.Leader()
		for range 150 {
			leader.Send(noise(9 << 10))
		}
		emptied, other := s.Others(leader)[0], s.Others(leader)[1]
		emptied.Kill()
		emptied.Empty()
		emptied.ReceiveTime.Store(int64(100 * time.Second / time.Duration(brokertest.LogBytes(s.T, leader.Data))))
		links := func() int {
			paths, _ := filepath.Glob(filepath.Join(leader.Data, "outgoing", "*", "log", "*")) // the pattern is valid
			return len(paths)
		}
		emptied.Start()
		s.Await("the copy to begin", func() bool { return links() > 0 })
		all, copies := links(), countCopies(s)
		other.Free.Store(simtest.FreeLimit + 40<<10)
		simtest.Pass(3 * time.Second)
		leader.Free.Store(simtest.FreeLimit - 1)
		simtest.Pass(75 * time.Second)
		if left := links(); s.Leader() != leader || left == 0 || left > all/2 {
			t.Errorf("%s leads; %s has %d of the copy's %d links", s.Leader().Name, leader.Name, left, all)
		}
		s.Await("the copy to be installed", func() bool { return countCopies(s) > copies })
	})
}
