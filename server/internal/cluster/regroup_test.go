package cluster_test

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// sendInterleaved fills some segments with the backlogs of "kept" and nine more queues, in turn.
func (m *machine) sendInterleaved(segments int) {
	m.sim.must(m.connect(func(c *client) (err error) {
		for i := 0; i < 48*segments && err == nil; i++ {
			name := "kept"
			if i%10 > 0 {
				name = fmt.Sprint("other", i%10)
			}
			if _, err = c.DeclareQueue(topology.QueueDeclaration{Name: name, Durable: true}); err == nil {
				err = c.publish(name, noise(512), time.Second)
			}
		}
		return err
	}))
}

// regrouped returns the fingerprints of a machine's regrouped files, by name.
func (m *machine) regrouped() map[string]string {
	paths, err := filepath.Glob(filepath.Join(m.data, "log", "*.old"))
	m.sim.must(err)
	files := make(map[string]string)
	for _, path := range paths {
		if wal.IsComplete(path) {
			files[filepath.Base(path)] = wal.Fingerprint(path)
		}
	}
	return files
}

// wantSameRegrouped checks that all machines have the same regrouped files, and that there are no fewer than least.
func (s *sim) wantSameRegrouped(least int) {
	s.Helper()
	want := s.leader().regrouped()
	for _, m := range s.machines {
		if got := m.regrouped(); len(got) < least || !maps.Equal(got, want) {
			s.Fatalf("%s has regrouped %v, and the leader %v; want at least %d", m.name, got, want, least)
		}
	}
}

func TestAllMembersRegroupAlike(t *testing.T) {
	evenCluster(t, func(s *sim) {
		leader := s.leader()
		leader.sendInterleaved(4)
		want := s.contents()
		pass(time.Minute)
		s.wantSameRegrouped(4)
		leader.kill()
		s.await("a new leader", func() bool { return s.leader() != leader })
		s.wantContents(want...)
		leader.start()
		s.awaitEqual()
	})
}

func TestALeaderEndsItsSegmentForARegrouping(t *testing.T) {
	simulate(t, func(s *sim) {
		for _, m := range s.machines {
			m.segmentSize = 256 << 10
		}
		s.startAll()
		s.leader().declare()
		s.leader().sendInterleaved(2) // a quarter of these segments
		want := s.contents()
		pass(time.Minute)
		for _, m := range s.machines { // without a history, compaction may come first; it groups the messages too
			if files, _ := filepath.Glob(filepath.Join(m.data, "log", "*.old")); len(files) == 0 {
				t.Errorf("%s still has the backlog in a segment", m.name)
			}
		}
		s.awaitEqual()
		s.leader().kill()
		s.wantContents(want...)
	})
}

func TestFollowersCatchUpFromRegroupedFiles(t *testing.T) {
	evenCluster(t, func(s *sim) {
		leader := s.leader()
		absent, emptied := s.others(leader)[0], s.others(leader)[1]
		absent.kill()
		leader.sendInterleaved(4)
		want := s.contents()
		pass(2 * time.Minute)
		if n := len(leader.regrouped()); n < 4 {
			t.Fatalf("the leader has regrouped %d files while a follower is away", n)
		}
		absent.start()
		s.awaitEqual()
		emptied.kill()
		emptied.empty()
		emptied.start()
		s.awaitEqual()
		pass(time.Minute)
		s.wantSameRegrouped(4)
		for _, m := range []*machine{absent, emptied} {
			s.must(s.leader().node.Load().Transfer(s.Context(), m.name))
			if !slices.Equal(s.contents(), want) {
				t.Errorf("%s has other messages", m.name)
			}
		}
	})
}

func TestANewLeaderHasTheSegmentsThatWereKeptForAnAbsentFollower(t *testing.T) {
	evenCluster(t, func(s *sim) {
		leader := s.leader()
		leader.sendScattered(80) // a copy could cost these compacted files
		absent, next, copies := s.others(leader)[0], s.others(leader)[1], s.copies()
		absent.kill()
		leader.sendInterleaved(2)
		pass(2 * time.Minute)
		leader.kill()
		absent.start()
		s.await("a new leader", func() bool { return s.leader() == next })
		leader.start()
		s.awaitEqual()
		if s.copies() != copies {
			t.Error("a follower that has missed little got a copy")
		}
	})
}

func (s *sim) wantNothingRegrouped(when string) {
	s.Helper()
	pass(time.Minute)
	for _, m := range s.machines {
		if files := m.regrouped(); len(files) > 0 {
			s.Fatalf("%s has regrouped %v %s", m.name, files, when)
		}
	}
}

func TestNothingIsRegroupedBeforeTheLastUpgrade(t *testing.T) {
	simulate(t, func(s *sim) {
		for _, m := range s.machines {
			m.level, m.segmentSize = group.LevelRegrouping-1, 32<<10
		}
		s.startAll()
		s.leader().declare()
		s.leader().sendInterleaved(4)
		for _, m := range s.machines {
			s.wantNothingRegrouped("before the upgrade of " + m.name)
			m.stop()
			m.level = group.LevelRegrouping
			m.start()
			s.awaitHealthy()
		}
		pass(time.Minute)
		s.wantSameRegrouped(4)
	})
}

// idleUploader stands for a continuous backup whose progress the test reports.
type idleUploader struct{}

func (idleUploader) Start(*store.Store) {}
func (idleUploader) Notice()            {}
func (idleUploader) Stop()              {}

// A follower may become the leader that has to upload the records.
func TestNoMemberRegroupsWhatTheBackupLacks(t *testing.T) {
	simulate(t, func(s *sim) {
		for _, m := range s.machines {
			m.uploader, m.segmentSize = idleUploader{}, 32<<10
		}
		s.startAll()
		leader := s.leader()
		leader.declare()
		leader.sendInterleaved(4)
		s.wantNothingRegrouped("before the upload")
		b := leader.serving.Load()
		b.Internals().Store.SetUploaded(b.Log().Last())
		pass(time.Minute)
		s.wantSameRegrouped(4)
	})
}
