package wal

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

// memberLog is a leader's log of several segments, in term 3 from index 2 on.
type memberLog struct {
	*Log
	stored            []Stored
	committed, needed atomic.Uint64
}

func openMember(t *testing.T) *memberLog {
	m, cfg := new(memberLog), stating(50)
	cfg.Dir, cfg.SegmentSize, cfg.Member = t.TempDir(), minSegmentSize, &Member{
		Term: 3, Next: 2, Appended: func(s Stored) { m.stored = append(m.stored, s) }, Failed: func(err error) { t.Error(err) },
		Committed: func() segment.LSN { return segment.LSN(m.committed.Load()) },
		Needed:    func() segment.LSN { return segment.LSN(m.needed.Load()) },
	}
	m.Log = openLog(t, cfg)
	appendSized(t, m.Log, 12, 5000)
	awaitSealed(t, m.Log, len(m.Segments())-1)
	return m
}

func TestEveryBatchOfAMemberIsAnEntry(t *testing.T) {
	m := openMember(t)
	var walked []Stored
	if err := m.Walk(1, func(s Stored) bool { walked = append(walked, s); return true }); err != nil || len(walked) != len(m.stored) {
		t.Fatalf("%d batches were announced and %d found: %v", len(m.stored), len(walked), err)
	}
	entries := m.Entries(1)
	for i, want := range m.stored {
		first, err := m.Locate(1, want.Index)
		entry, err2 := entries.Next()
		read, _ := entry.Peek()
		if want.Term != 3 || want.Index != uint64(i+2) || walked[i].Last != want.Last || first != want.First || read.Index != want.Index {
			t.Errorf("batch %+v: walked %+v, read %+v, located at %d: %v", want, walked[i], read, first, errors.Join(err, err2))
		}
	}
	if _, err := m.Locate(m.Segments()[1].Base, 2); !errors.Is(err, ErrGone) {
		t.Errorf("an entry before the origin: %v", err)
	}
}

func TestMemberKeepsWhatIsUncommittedOrNeeded(t *testing.T) {
	m := openMember(t)
	files := m.Segments()
	for _, c := range []struct{ committed, needed, first segment.LSN }{
		{files[0].Last, 0, 1},
		{files[1].Base, 0, 1}, // a cut could leave the next snapshot incomplete
		{m.Last(), files[0].Last, 1},
		{files[1].Last, 0, files[1].Base},
	} {
		m.committed.Store(uint64(c.committed))
		m.needed.Store(uint64(c.needed))
		if err := m.Retire(m.Last()); err != nil || m.First() != c.first {
			t.Fatalf("%+v: the log begins with %d: %v", c, m.First(), err)
		}
	}
	if _, err := m.Compact(t.Context(), files[1].Base, files[1].Last, nil, nil); !errors.Is(err, ErrKept) {
		t.Errorf("compaction of the last committed record: %v", err)
	}
}

func TestCutAtEveryBatch(t *testing.T) {
	m := openMember(t)
	all := bodies(t, m.Log)
	must(t, m.Close())
	for i, b := range m.stored[1:] {
		dir, shared := t.TempDir(), i%2 == 0
		paths, _ := filepath.Glob(filepath.Join(m.cfg.Dir, "0*.seg")) // the pattern is valid
		for _, path := range paths {
			data, err := os.ReadFile(path)
			if to := filepath.Join(dir, filepath.Base(path)); shared {
				err = os.Link(path, to)
			} else if err == nil {
				err = os.WriteFile(to, data, 0o640)
			}
			must(t, err)
		}
		must(t, Cut(dir, b.First))
		l := openOnly(t, Config{Dir: dir, SegmentSize: minSegmentSize})
		if got := bodies(t, l); l.Last() != b.First-1 || l.Recovery().Lost() > 0 || !slices.Equal(got, all[:len(got)]) {
			t.Errorf("after a cut at %d: %+v", b.First, l.Recovery())
		}
	}
	if report, err := Verify(m.cfg.Dir); err != nil || report.Err() != nil || report.Last != m.stored[len(m.stored)-1].Last {
		t.Errorf("the log that shares the files ends with %d: %v", report.Last, errors.Join(err, report.Err()))
	}
}
