package cluster_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func TestFailoverWaitsForFewSyncs(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		// Fake time cannot delay Pebble's syncs, but each opening leaves a new options file.
		indexOpenings := func(m *simtest.Machine) []string {
			names, err := filepath.Glob(filepath.Join(m.Data, "index", "OPTIONS-*"))
			if len(names) == 0 {
				s.Fatalf("the index of %s has no options file: %v", m.Name, err)
			}
			return names
		}
		old, before := s.Leader(), map[*simtest.Machine][]string{}
		old.Send("before")
		simtest.Pass(3 * time.Second)
		for _, m := range s.Others(old) {
			before[m] = indexOpenings(m)
			m.SyncTime.Store(int64(time.Second / 2))
			m.LogSyncTime.Store(int64(time.Second / 2))
		}
		old.Kill()
		s.Await("an election", func() bool {
			return slices.ContainsFunc(s.Others(old), func(m *simtest.Machine) bool { return m.Status().Leader == m.Name })
		})
		elected, next := time.Now(), s.Leader()
		if !next.Try("after", 10*time.Second) || time.Since(elected) > 4*time.Second {
			s.Errorf("no confirm for %v after the election", time.Since(elected))
		}
		if !slices.Equal(indexOpenings(next), before[next]) {
			s.Error("the new leader has opened its index again")
		}
		for _, m := range s.Machines {
			m.SyncTime.Store(0)
			m.LogSyncTime.Store(0)
		}
		s.WantContents("before", "after")
	})
}

func TestNewLeaderRebuildsADeletedIndex(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		old := s.Leader()
		old.Send("m")
		simtest.Pass(3 * time.Second)
		for _, m := range s.Others(old) {
			s.Must(os.RemoveAll(filepath.Join(m.Data, "index")))
		}
		old.Kill()
		_, err := os.Stat(filepath.Join(s.Leader().Data, "index"))
		s.Must(err)
		s.WantContents("m")
	})
}

func TestRunningSyncsDoNotSplitTheVote(t *testing.T) {
	for _, syncTime := range []time.Duration{900 * time.Millisecond, 1900 * time.Millisecond} {
		simtest.Running(t, func(s *simtest.Sim) {
			old := s.Leader()
			term := old.Status().Term
			for _, m := range s.Others(old) {
				m.Hang()
			}
			old.Try("m", 10*time.Millisecond)
			old.Kill()
			simtest.Pass(syncTime) // both followers' election timeouts pass
			for _, m := range s.Others(old) {
				m.Resume()
			}
			if got := s.Leader().Status().Term; got != term+1 {
				s.Errorf("with syncs of %v the election took %d terms", syncTime, got-term)
			}
		})
	}
}
