package cluster_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// evenCluster is running with the same segment size on all machines, so that sizes do not depend on which of them leads.
func evenCluster(t *testing.T, test func(s *sim)) {
	simulate(t, func(s *sim) {
		for _, m := range s.machines {
			m.segmentSize = 32 << 10
		}
		s.startAll()
		s.leader().declare()
		test(s)
	})
}

// noise returns a body that cannot be compressed.
func noise(size int) string {
	body := make([]byte, size)
	rand.Read(body)
	return string(body)
}

func (s *sim) copies() int { return strings.Count(s.logged(), "data folder is installed") }

// sendScattered sends messages that stay queued among others that do not, and waits until they are compacted.
func (m *machine) sendScattered(messages int) {
	for range messages {
		m.send(noise(4 << 10))
		m.sim.must(m.churn(1))
		pass(250 * time.Millisecond)
	}
	m.outrun()
	m.sim.awaitEqual()
}

// merge joins a stopped machine's oldest compacted files into one, and returns its path.
func (m *machine) merge() string {
	cfg := wal.Config{Dir: filepath.Join(m.data, "log"), SegmentSize: m.segmentSize, Disk: m.disk(), Follows: true}
	cfg.Catalogue = func() []*segment.Batch { return nil }
	log, err := wal.Open(cfg)
	m.sim.must(err)
	defer log.Close()
	m.sim.must(log.Start())
	keep := func(_ segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) { return queues, true }
	_, err = log.Compact(m.sim.Context(), log.First(), log.Segments()[1].Last, keep, func() error { return nil })
	m.sim.must(err)
	return log.Segments()[0].Path
}

func TestLeaderKeepsSegmentsWhileACopyCouldCostMore(t *testing.T) {
	evenCluster(t, func(s *sim) {
		leader := s.leader()
		leader.sendScattered(80)
		m, copies := s.others(leader)[0], s.copies()
		m.kill()
		pass(time.Minute)
		s.must(leader.churn(3))
		pass(time.Minute)
		m.start()
		s.awaitEqual()
		if s.copies() != copies {
			t.Error("a follower that has missed little got a copy")
		}
		m.kill()
		leader.outrun()
		m.start()
		s.awaitEqual()
		if s.copies() == copies {
			t.Error("the leader has kept more segments than it has compacted data")
		}
	})
}

func TestCopyKeepsFilesThatWereGroupedDifferently(t *testing.T) {
	evenCluster(t, func(s *sim) {
		leader := s.leader()
		leader.sendScattered(40)
		m, want := s.others(leader)[0], s.contents()
		m.kill()
		m.empty() // so that it begins with the leader's files
		m.start()
		s.awaitEqual()
		m.stop()
		merged, copies := m.merge(), s.copies()
		leader.outrun()
		m.start()
		s.awaitEqual()
		if _, err := os.Stat(merged); err != nil || s.copies() == copies {
			t.Errorf("after %d copies: %v", s.copies()-copies, err)
		}
		m.stop()
		m.verify()
		s.must(os.RemoveAll(filepath.Join(m.data, "index")))
		m.start()
		s.awaitEqual()
		s.must(s.leader().node.Load().Transfer(s.Context(), m.name))
		if !slices.Equal(s.contents(), want) {
			t.Error("the queue has other messages")
		}
	})
}

func TestRepairSearchesTheWholeLogOnlyIfDamageRecurs(t *testing.T) {
	running(t, func(s *sim) {
		s.leader().sendBacklog()
		m := s.others(s.leader())[0]
		m.stop()
		for _, text := range []string{"order 2 ", "order 9 ", "order 16 "} {
			m.flip(text)
		}
		m.start()
		s.await("three repairs", func() bool { return strings.Count(s.logged(), "was repaired") == 3 })
		rounds := strings.Split(s.logged(), "this node's data is damaged")[1:]
		if len(rounds) != 2 || strings.Count(rounds[0], "was repaired") != 1 {
			t.Errorf("%d rounds of repair; want one for the first file, and one for all others", len(rounds))
		}
		s.awaitEqual()
		m.verify()
	})
}
