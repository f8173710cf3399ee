package cluster_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestFailoverWaitsForFewSyncs(t *testing.T) {
	running(t, func(s *sim) {
		// Fake time cannot delay Pebble's syncs, but each opening leaves a new options file.
		indexOpenings := func(m *machine) []string {
			names, err := filepath.Glob(filepath.Join(m.data, "index", "OPTIONS-*"))
			if len(names) == 0 {
				s.Fatalf("the index of %s has no options file: %v", m.name, err)
			}
			return names
		}
		old, before := s.leader(), map[*machine][]string{}
		old.send("before")
		pass(3 * time.Second)
		for _, m := range s.others(old) {
			before[m] = indexOpenings(m)
			m.syncTime.Store(int64(time.Second / 2))
			m.logSyncTime.Store(int64(time.Second / 2))
		}
		old.kill()
		s.await("an election", func() bool {
			return slices.ContainsFunc(s.others(old), func(m *machine) bool { return m.status().Leader == m.name })
		})
		elected, next := time.Now(), s.leader()
		if !next.try("after", 10*time.Second) || time.Since(elected) > 4*time.Second {
			s.Errorf("no confirm for %v after the election", time.Since(elected))
		}
		if !slices.Equal(indexOpenings(next), before[next]) {
			s.Error("the new leader has opened its index again")
		}
		for _, m := range s.machines {
			m.syncTime.Store(0)
			m.logSyncTime.Store(0)
		}
		s.wantContents("before", "after")
	})
}

func TestNewLeaderRebuildsADeletedIndex(t *testing.T) {
	running(t, func(s *sim) {
		old := s.leader()
		old.send("m")
		pass(3 * time.Second)
		for _, m := range s.others(old) {
			s.must(os.RemoveAll(filepath.Join(m.data, "index")))
		}
		old.kill()
		_, err := os.Stat(filepath.Join(s.leader().data, "index"))
		s.must(err)
		s.wantContents("m")
	})
}

func TestRunningSyncsDoNotSplitTheVote(t *testing.T) {
	for _, syncTime := range []time.Duration{900 * time.Millisecond, 1900 * time.Millisecond} {
		running(t, func(s *sim) {
			old := s.leader()
			term := old.status().Term
			for _, m := range s.others(old) {
				m.hang()
			}
			old.try("m", 10*time.Millisecond)
			old.kill()
			pass(syncTime) // both followers' election timeouts pass
			for _, m := range s.others(old) {
				m.resume()
			}
			if got := s.leader().status().Term; got != term+1 {
				s.Errorf("with syncs of %v the election took %d terms", syncTime, got-term)
			}
		})
	}
}
