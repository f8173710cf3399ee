package wal

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// limitMappings lowers the limits of the process, so the test must not be parallel.
func limitMappings(t *testing.T, files int) {
	logs, readers := logMappings, readerMappings
	logMappings, readerMappings = &segment.MappingCache{Limit: files}, &segment.MappingCache{Limit: files}
	t.Cleanup(func() { logMappings, readerMappings = logs, readers })
}

// processMappings is 0 where the system does not tell.
func processMappings() int {
	maps, _ := os.ReadFile(platform.ProcPath("self/maps"))
	return bytes.Count(maps, []byte("\n"))
}

// logOfFiles returns a log of small files with one record each. All but the newest are sealed.
func logOfFiles(t *testing.T, files int) *Log {
	t.Helper()
	l := openLog(t, Config{Dir: t.TempDir(), SegmentSize: minSegmentSize})
	addFiles(t, l, files)
	awaitSealed(t, l, files-1)
	return l
}

func addFiles(t *testing.T, l *Log, files int) {
	t.Helper()
	for range files {
		appendBodies(t, l, strings.Repeat("x", 7000))
	}
}

func TestMappingsDoNotGrowWithTheLog(t *testing.T) {
	limitMappings(t, 4)
	for _, files := range []int{60, 600} {
		before := processMappings()
		check := func(what string) {
			// Besides files there are spares, ranges of reserved addresses and the runtime's own mappings.
			if more := processMappings() - before; more > 150 {
				t.Fatalf("%s of %d files takes %d mappings", what, files, more)
			}
		}
		l := logOfFiles(t, files)
		check("writing")
		for i := 0; i < files/2; i += 10 {
			compactFiles(t, l, i, i, every(1))
		}
		dir, damaged := l.cfg.Dir, l.Segments()[1].Path
		must(t, l.Close())
		l = openLog(t, Config{Dir: dir})
		if got := len(bodies(t, l)); got != files || len(scrubAll(t, l)) > 0 {
			t.Errorf("%d of %d records are sound", got, files)
		}
		r := openReader(t, dir)
		check("reading")
		must(t, errors.Join(r.Close(), l.Close()))
		report, err := VerifyWatched(dir, func(int64) error { check("verification"); return nil })
		must(t, errors.Join(err, report.Err()))
		edit(t, damaged, flip(segment.HeaderSize+1000))
		must(t, Repair(t.Context(), dir, t.TempDir(), nil, func(Repaired) error { check("repair"); return nil }))
		if got := verify(t, dir).Records; got != files-1 {
			t.Errorf("repair has kept %d of %d records", got, files)
		}
	}
}

func TestAViewKeepsItsFileThroughEvictionAndRetirement(t *testing.T) {
	limitMappings(t, 1)
	l := logOfFiles(t, 8)
	v := l.NewView()
	defer v.Release()
	record, err := v.Record(1)
	must(t, err)
	bodies(t, l)
	must(t, l.Retire(6))
	addFiles(t, l, 8)
	if record.LSN() != 1 || !record.Valid() {
		t.Error("a leased record has changed")
	}
	if _, err := v.Record(2); !errors.Is(err, ErrGone) {
		t.Errorf("a file that was retired while unmapped: %v", err)
	}
}

func TestAFileThatCannotBeMappedIsUnreadableAndNotGone(t *testing.T) {
	limitMappings(t, 0)
	l := logOfFiles(t, 4)
	compactFiles(t, l, 0, 0, every(1))
	must(t, l.Close())
	l = openOnly(t, l.cfg)
	first, v := l.Segments()[0], l.NewView()
	defer v.Release()
	data, err := os.ReadFile(first.Path)
	must(t, errors.Join(err, os.Remove(first.Path)))
	_, read := v.Record(1)
	_, search := l.FindExactly(first.MinTime)
	for _, err := range []error{read, search} {
		if !errors.Is(err, ErrUnreadable) || isAny(err, ErrGone, segment.ErrCorrupt) {
			t.Errorf("error %v, want ErrUnreadable", err)
		}
	}
	if !l.HasAny(segment.Range{From: 1, To: 1}) {
		t.Error("the record counts as removed")
	}
	must(t, os.WriteFile(first.Path, data, 0o640))
	_, err = v.Record(1)
	must(t, err)
}

func TestLogStopsIfAnUnmappedFileIsRemoved(t *testing.T) {
	limitMappings(t, 2)
	l := logOfFiles(t, 8)
	l.releaseRead()
	files := l.Segments()
	must(t, errors.Join(os.Remove(files[0].Path), os.Remove(files[6].Path)))
	if done, err := l.Scrub(ScrubPosition{}, 1); err != nil || !errors.Is(done.Damage, fs.ErrNotExist) {
		t.Errorf("the check found %v, error %v", done.Damage, err)
	}
	l.WriteBack()
	if err := l.Close(); !errors.Is(err, ErrStopped) {
		t.Errorf("the log went on: %v", err)
	}
	if _, err := os.Stat(files[6].Path); err != nil {
		t.Errorf("the mapped file was not written back: %v", err)
	}
}

func TestReaderFollowsFilesThatWereReplacedWhileUnmapped(t *testing.T) {
	limitMappings(t, 0)
	l := logOfFiles(t, 12)
	compactFiles(t, l, 2, 5, every(1))
	fromStart, fromCompacted := openReader(t, l.cfg.Dir).Cursor(1), openReader(t, l.cfg.Dir).Cursor(3)
	compactFiles(t, l, 2, 2, every(2)) // under the same name
	compactFiles(t, l, 3, 6, every(2))
	must(t, l.Retire(3))
	for _, c := range []*Cursor{fromStart, fromCompacted} {
		var got []segment.LSN
		for c.Next() {
			got = append(got, c.LSN())
		}
		c.Close()
		if !slices.Equal(got, []segment.LSN{4, 6, 8, 10, 11, 12}) || c.Err() != nil || c.Skipped() > 0 {
			t.Errorf("read %v, skipped %d, error %v", got, c.Skipped(), c.Err())
		}
	}
}

func TestVerifyFindsNoFaultInFilesThatGoMeanwhile(t *testing.T) {
	limitMappings(t, 0)
	l := logOfFiles(t, 8)
	compact := sync.OnceFunc(func() { compactFiles(t, l, 2, 4, every(1)) })
	report, err := VerifyWatched(l.cfg.Dir, func(int64) error { compact(); return nil })
	must(t, errors.Join(err, report.Err()))
}

func TestReadsRaceWithUnmappingCompactionAndRetirement(t *testing.T) {
	limitMappings(t, 1)
	const files = 60
	l := logOfFiles(t, files)
	var readers sync.WaitGroup
	defer readers.Wait()
	for range 3 {
		readers.Go(func() {
			for v, i := l.NewView(), 0; l.First() < files-6 && !t.Failed(); i++ {
				lsn := l.First() + segment.LSN(i%3)
				if _, err := v.Record(lsn); err != nil && (!errors.Is(err, ErrGone) || lsn >= l.First()) {
					t.Error(err)
				}
				v.Release()
			}
		})
	}
	for l.First() < files-6 {
		compactFiles(t, l, 1, 2, every(1))
		compactFiles(t, l, 1, 1, every(1))
		must(t, l.Retire(l.First()+3))
	}
}
