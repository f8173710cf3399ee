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
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
	"github.com/millrace-mq/millrace/wal"
)

// evenCluster is running with the same segment size on all machines, so that sizes do not depend on which of them leads.
func evenCluster(t *testing.T, test func(s *simtest.Sim)) {
	simtest.Run(t, func(s *simtest.Sim) {
		for _, m := range s.Machines {
			m.SegmentSize = 32 << 10
		}
		s.StartAll()
		s.Leader().Declare()
		test(s)
	})
}

// noise returns a body that cannot be compressed.
func noise(size int) string {
	body := make([]byte, size)
	rand.Read(body)
	return string(body)
}

func countCopies(s *simtest.Sim) int { return strings.Count(s.Logged(), "data folder is installed") }

// sendScattered sends messages that stay queued among others that do not, and waits until they are compacted.
func sendScattered(m *simtest.Machine, messages int) {
	for range messages {
		m.Send(noise(4 << 10))
		m.Sim.Must(m.Churn(1))
		simtest.Pass(250 * time.Millisecond)
	}
	outrun(m)
	m.Sim.AwaitEqual()
}

// merge joins a stopped machine's oldest compacted files into one, and returns its path.
func merge(m *simtest.Machine) string {
	cfg := wal.Config{Dir: filepath.Join(m.Data, "log"), SegmentSize: m.SegmentSize, Disk: m.Disk(), Follows: true}
	cfg.Catalogue = func() []*segment.Batch { return nil }
	log, err := wal.Open(cfg)
	m.Sim.Must(err)
	defer log.Close()
	m.Sim.Must(log.Start())
	keep := func(_ segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) { return queues, true }
	_, err = log.Compact(m.Sim.Context(), log.First(), log.Segments()[1].Last, keep, func() error { return nil })
	m.Sim.Must(err)
	return log.Segments()[0].Path
}

func TestLeaderKeepsSegmentsWhileACopyCouldCostMore(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		leader := s.Leader()
		sendScattered(leader, 80)
		m, copies := s.Others(leader)[0], countCopies(s)
		m.Kill()
		simtest.Pass(time.Minute)
		s.Must(leader.Churn(3))
		simtest.Pass(time.Minute)
		m.Start()
		s.AwaitEqual()
		if countCopies(s) != copies {
			t.Error("a follower that has missed little got a copy")
		}
		m.Kill()
		outrun(leader)
		m.Start()
		s.AwaitEqual()
		if countCopies(s) == copies {
			t.Error("the leader has kept more segments than it has compacted data")
		}
	})
}

func TestCopyKeepsFilesThatWereGroupedDifferently(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		leader := s.Leader()
		sendScattered(leader, 40)
		m, want := s.Others(leader)[0], s.Contents()
		m.Kill()
		m.Empty() // so that it begins with the leader's files
		m.Start()
		s.AwaitEqual()
		m.Stop()
		merged, copies := merge(m), countCopies(s)
		outrun(leader)
		m.Start()
		s.AwaitEqual()
		if _, err := os.Stat(merged); err != nil || countCopies(s) == copies {
			t.Errorf("after %d copies: %v", countCopies(s)-copies, err)
		}
		m.Stop()
		m.Verify()
		s.Must(os.RemoveAll(filepath.Join(m.Data, "index")))
		m.Start()
		s.AwaitEqual()
		s.Must(s.Leader().Node().Transfer(s.Context(), m.Name))
		if !slices.Equal(s.Contents(), want) {
			t.Error("the queue has other messages")
		}
	})
}

func TestRepairSearchesTheWholeLogOnlyIfDamageRecurs(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		sendBacklog(s.Leader())
		m := s.Others(s.Leader())[0]
		m.Stop()
		for _, text := range []string{"order 2 ", "order 9 ", "order 16 "} {
			flip(m, text)
		}
		m.Start()
		s.Await("three repairs", func() bool { return strings.Count(s.Logged(), "was repaired") == 3 })
		rounds := strings.Split(s.Logged(), "this node's data is damaged")[1:]
		if len(rounds) != 2 || strings.Count(rounds[0], "was repaired") != 1 {
			t.Errorf("%d rounds of repair; want one for the first file, and one for all others", len(rounds))
		}
		s.AwaitEqual()
		m.Verify()
	})
}
