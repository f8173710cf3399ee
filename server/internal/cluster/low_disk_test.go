package cluster_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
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
			evenCluster(t, func(s *sim) {
				leader := s.leader()
				for range 150 {
					leader.send(noise(9 << 10))
				}
				for _, m := range s.others(leader) {
					m.free.Store(freeLimit + c.room)
				}
				pass(15 * time.Second)
				leader.free.Store(freeLimit - 1)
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

// Another group, or another program, fills the disk.
func TestIdleNodeCompactsWhenItsDiskFills(t *testing.T) {
	evenCluster(t, func(s *sim) {
		const messages, size = 200, 4000
		leader := s.leader()
		for range messages {
			leader.send(noise(size))
			s.must(leader.connect(func(c *client) error { return c.publish("churn", noise(size/2), time.Second) }))
		}
		pass(time.Minute)
		for _, m := range append(s.others(leader), leader) {
			before := brokertest.LogBytes(s.T, m.data)
			m.free.Store(freeLimit + 80<<10)
			pass(10 * time.Second)
			if freed := before - brokertest.LogBytes(s.T, m.data); freed < messages*size/3 {
				t.Errorf("%s has freed %d of %d bytes", m.name, freed, before)
			}
		}
	})
}

func TestLongCopyOutlastsAFullLeaderAndReleasesSentFiles(t *testing.T) {
	evenCluster(t, func(s *sim) {
		leader := s.leader()
		for range 150 {
			leader.send(noise(9 << 10))
		}
		emptied, other := s.others(leader)[0], s.others(leader)[1]
		emptied.kill()
		emptied.empty()
		emptied.receiveTime.Store(int64(100 * time.Second / time.Duration(brokertest.LogBytes(s.T, leader.data))))
		links := func() int {
			paths, _ := filepath.Glob(filepath.Join(leader.data, "outgoing", "*", "log", "*")) // the pattern is valid
			return len(paths)
		}
		emptied.start()
		s.await("the copy to begin", func() bool { return links() > 0 })
		all, copies := links(), s.copies()
		other.free.Store(freeLimit + 40<<10)
		pass(3 * time.Second)
		leader.free.Store(freeLimit - 1)
		pass(75 * time.Second)
		if left := links(); s.leader() != leader || left == 0 || left > all/2 {
			t.Errorf("%s leads; %s has %d of the copy's %d links", s.leader().name, leader.name, left, all)
		}
		s.await("the copy to be installed", func() bool { return s.copies() > copies })
	})
}
