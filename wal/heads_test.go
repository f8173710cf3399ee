package wal

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// openWithHeads starts a leader's log, all of which is committed.
func openWithHeads(t *testing.T) *Log {
	cfg := stating(50)
	cfg.Dir, cfg.SegmentSize, cfg.Member = t.TempDir(), minSegmentSize, &Member{
		Term: 3, Next: 2, Appended: func(Stored) {}, Failed: func(err error) { t.Error(err) },
		Committed: func() segment.LSN { return 1 << 40 }, Needed: func() segment.LSN { return 0 },
		Heads: LoadHeads(filepath.Join(t.TempDir(), "heads")),
	}
	return openLog(t, cfg)
}

func keepEveryRecord(_ segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) {
	return queues, true
}

func TestHeadsSpareTheReadingOfUnchangedFiles(t *testing.T) {
	l := openWithHeads(t)
	appendSized(t, l, 20, 5000)
	awaitSealed(t, l, len(l.Segments())-1)
	_, err := l.Compact(t.Context(), 1, l.Segments()[1].Last, keepEveryRecord, func() error { return nil })
	must(t, err)
	must(t, l.Close())
	describe := func(heads *Heads) (facts []any) {
		opened, err := Open(Config{Dir: l.cfg.Dir, Member: &Member{Heads: heads}})
		must(t, err)
		defer opened.Close()
		starts, err := opened.Starts(1)
		must(t, err)
		for _, f := range opened.Segments() {
			facts = append(facts, f, heads.Contents(f.Path))
		}
		return append(facts, starts)
	}
	want, heads := describe(nil), LoadHeads(l.cfg.heads().path)
	files, _, err := logFiles(l.cfg.Dir)
	must(t, err)
	for _, f := range files[:len(files)-1] { // any read of them would now show
		info, err := os.Stat(f.path)
		must(t, err)
		must(t, os.WriteFile(f.path, make([]byte, info.Size()), 0o640))
		must(t, os.Chtimes(f.path, time.Time{}, info.ModTime()))
	}
	if got := describe(heads); !reflect.DeepEqual(got, want) {
		t.Errorf("with heads:\n%+v\nwithout:\n%+v", got, want)
	}
	must(t, os.Chtimes(files[1].path, time.Time{}, time.Unix(1, 0)))
	if opened, err := Open(Config{Dir: l.cfg.Dir, Member: &Member{Heads: heads}}); err == nil {
		opened.Close()
		t.Error("a changed file was not read")
	}
}

func TestHeadsForgetRetiredFiles(t *testing.T) {
	l := openWithHeads(t)
	for range 40 {
		appendSized(t, l, 6, 5000)
		awaitSealed(t, l, len(l.Segments())-1)
		must(t, l.Retire(l.Last()))
	}
	must(t, l.Close())
	if stored := LoadHeads(l.cfg.heads().path).stored; stored == 0 || stored > 40 || len(l.cfg.heads().files) > 40 {
		t.Errorf("%d entries are stored, and %d in memory", stored, len(l.cfg.heads().files))
	}
}

func FuzzHeads(f *testing.F) {
	file := segment.AppendHeader(nil, segment.Header{Epoch: 1, Base: 1, FileSize: 1 << 20})
	file = segment.AppendScannedFooter(file, segment.Summary{Epoch: 1, First: 1, End: segment.HeaderSize}, nil, nil, segment.HeaderSize)
	f.Add((&fileHead{Footer: segment.CopyFooterHead(file, 1)}).appendTo(nil), uint16(len(file)))
	f.Fuzz(func(_ *testing.T, data []byte, size uint16) {
		for _, head := range decodeHeads(data) {
			_, _ = head.Footer.Footer(make([]byte, size), 1)
			_, _ = head.Footer.OldFooter(make([]byte, size), 1)
		}
	})
}

func TestOnlyRunsWithTheSameRecordsReplaceEachOther(t *testing.T) {
	old := func(first, last segment.LSN, digest uint64) Contents {
		return Contents{Name: oldName(first, last), Digest: digest}
	}
	want := []Contents{old(5, 9, 1), old(10, 19, 2), old(20, 29, 4), {Name: segmentName(30)}}
	for name, c := range map[string]struct{ have, result []Contents }{
		"merged":         {[]Contents{old(5, 29, 7)}, []Contents{old(5, 29, 7), want[3]}},
		"shifted":        {[]Contents{old(1, 9, 1), old(10, 14, 1), old(15, 29, 5)}, []Contents{want[0], old(10, 14, 1), old(15, 29, 5), want[3]}},
		"other records":  {[]Contents{old(5, 29, 8)}, want},
		"a missing file": {[]Contents{old(5, 12, 3), old(15, 29, 4)}, want},
		"no digest":      {[]Contents{old(5, 12, 0), old(13, 29, 7)}, want},
		"a longer range": {[]Contents{old(5, 39, 7)}, want},
	} {
		if got := Substitute(want, c.have); !slices.Equal(got, c.result) {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestRestampOrdersTheFilesOfSeveralMembers(t *testing.T) {
	l := openWithHeads(t)
	appendSized(t, l, 12, 5000)
	files := l.Segments()
	must(t, l.Close())
	for i, f := range files {
		epoch, synced := f.Epoch+100<<32, f.Base-1 // of a member that has restarted often
		if i%2 == 1 {
			epoch, synced = f.Epoch, 0 // of one with a slow disk
		}
		edit(t, f.Path, func(data []byte) []byte { segment.RestampFile(data, f.Epoch, epoch, synced, synced); return data })
	}
	if report, err := Verify(l.cfg.Dir); err != nil || report.Err() == nil {
		t.Fatalf("the mixed log has no fault: %v", err)
	}
	must(t, Restamp(t.Context(), l.cfg.Dir))
	verify(t, l.cfg.Dir)
}
