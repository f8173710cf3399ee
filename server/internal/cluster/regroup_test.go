package cluster_test

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// sendInterleaved fills some segments with the backlogs of "kept" and nine more queues, in turn.
func sendInterleaved(m *simtest.Machine, segments int) {
	m.Sim.Must(m.Connect(func(c *simtest.Client) (err error) {
		for i := 0; i < 48*segments && err == nil; i++ {
			name := "kept"
			if i%10 > 0 {
				name = fmt.Sprint("other", i%10)
			}
			if _, err = c.DeclareQueue(topology.QueueDeclaration{Name: name, Durable: true}); err == nil {
				err = c.Publish(name, noise(512), time.Second)
			}
		}
		return err
	}))
}

// regrouped returns the fingerprints of a machine's regrouped files, by name.
func regrouped(m *simtest.Machine) map[string]string {
	paths, err := filepath.Glob(filepath.Join(m.Data, "log", "*.old"))
	m.Sim.Must(err)
	files := make(map[string]string)
	for _, path := range paths {
		if wal.IsComplete(path) {
			files[filepath.Base(path)] = (*wal.Heads)(nil).Contents(path).Fingerprint
		}
	}
	return files
}

// wantSameRegrouped checks that all machines have the same regrouped files, and that there are no fewer than least.
func wantSameRegrouped(s *simtest.Sim, least int) {
	s.Helper()
	want := regrouped(s.Leader())
	for _, m := range s.Machines {
		if got := regrouped(m); len(got) < least || !maps.Equal(got, want) {
			s.Fatalf("%s has regrouped %v, and the leader %v; want at least %d", m.Name, got, want, least)
		}
	}
}

func TestAllMembersRegroupAlike(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		leader := s.Leader()
		sendInterleaved(leader, 4)
		want := s.Contents()
		simtest.Pass(time.Minute)
		wantSameRegrouped(s, 4)
		leader.Kill()
		s.Await("a new leader", func() bool { return s.Leader() != leader })
		s.WantContents(want...)
		leader.Start()
		s.AwaitEqual()
	})
}

func TestALeaderEndsItsSegmentForARegrouping(t *testing.T) {
	simtest.Run(t, func(s *simtest.Sim) {
		for _, m := range s.Machines {
			m.SegmentSize = 256 << 10
		}
		s.StartAll()
		s.Leader().Declare()
		sendInterleaved(s.Leader(), 2) // a quarter of these segments
		want := s.Contents()
		simtest.Pass(time.Minute)
		for _, m := range s.Machines { // without a history, compaction may come first; it groups the messages too
			if files, _ := filepath.Glob(filepath.Join(m.Data, "log", "*.old")); len(files) == 0 {
				t.Errorf("%s still has the backlog in a segment", m.Name)
			}
		}
		s.AwaitEqual()
		s.Leader().Kill()
		s.WantContents(want...)
	})
}

func TestFollowersCatchUpFromRegroupedFiles(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		leader := s.Leader()
		absent, emptied := s.Others(leader)[0], s.Others(leader)[1]
		absent.Kill()
		sendInterleaved(leader, 4)
		want := s.Contents()
		simtest.Pass(2 * time.Minute)
		if n := len(regrouped(leader)); n < 4 {
			t.Fatalf("the leader has regrouped %d files while a follower is away", n)
		}
		absent.Start()
		s.AwaitEqual()
		emptied.Kill()
		emptied.Empty()
		emptied.Start()
		s.AwaitEqual()
		simtest.Pass(time.Minute)
		wantSameRegrouped(s, 4)
		for _, m := range []*simtest.Machine{absent, emptied} {
			s.Must(s.Leader().Node().Transfer(s.Context(), m.Name))
			if !slices.Equal(s.Contents(), want) {
				t.Errorf("%s has other messages", m.Name)
			}
		}
	})
}

func TestANewLeaderHasTheSegmentsThatWereKeptForAnAbsentFollower(t *testing.T) {
	evenCluster(t, func(s *simtest.Sim) {
		leader := s.Leader()
		sendScattered(leader, 80) // a copy could cost these compacted files
		absent, next, copies := s.Others(leader)[0], s.Others(leader)[1], countCopies(s)
		absent.Kill()
		sendInterleaved(leader, 2)
		simtest.Pass(2 * time.Minute)
		leader.Kill()
		absent.Start()
		s.Await("a new leader", func() bool { return s.Leader() == next })
		leader.Start()
		s.AwaitEqual()
		if countCopies(s) != copies {
			t.Error("a follower that has missed little got a copy")
		}
	})
}

func wantNothingRegrouped(s *simtest.Sim, when string) {
	s.Helper()
	simtest.Pass(time.Minute)
	for _, m := range s.Machines {
		if files := regrouped(m); len(files) > 0 {
			s.Fatalf("%s has regrouped %v %s", m.Name, files, when)
		}
	}
}

// idleUploader stands for a continuous backup whose progress the test reports.
type idleUploader struct{}

func (idleUploader) Start(*store.Store, cold.Streams, func(...access.Change) error) {}
func (idleUploader) Notice()                                                        {}
func (idleUploader) HoldsErased(segment.LSN) (string, bool)                         { return "", false }
func (idleUploader) Stop()                                                          {}

// A follower may become the leader that has to upload the records.
func TestNoMemberRegroupsWhatTheBackupLacks(t *testing.T) {
	simtest.Run(t, func(s *simtest.Sim) {
		for _, m := range s.Machines {
			m.Uploader, m.SegmentSize = idleUploader{}, 32<<10
		}
		s.StartAll()
		leader := s.Leader()
		leader.Declare()
		sendInterleaved(leader, 4)
		wantNothingRegrouped(s, "before the upload")
		b := leader.Serving()
		b.Internals().Store.Floor.SetUploaded(b.Log().Last())
		simtest.Pass(time.Minute)
		wantSameRegrouped(s, 4)
	})
}
