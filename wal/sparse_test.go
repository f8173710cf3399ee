package wal

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

func TestAFileIsReadInBulkOnlyIfItsReadersWantMuchOfIt(t *testing.T) {
	t.Parallel()
	now, none := time.Now(), func() *demand { return nil }
	read := func(d *demand, readers int, size, every int64, previous func() *demand) (bulk bool) {
		for at := int64(0); at < 64<<20; at += every {
			for range readers {
				bulk = d.add(at, at+size, now, previous) || bulk
			}
		}
		return bulk
	}
	for name, c := range map[string]struct {
		readers     int
		size, every int64
		bulk        bool
	}{
		"one queue":                 {1, 4 << 10, 4 << 10, true},
		"one of 10 queues":          {1, 4 << 10, 10 << 10, true},
		"one of 100 queues":         {1, 4 << 10, 100 << 10, false},
		"ten of 100 queues":         {10, 4 << 10, 100 << 10, true},
		"large messages, far apart": {1, 1 << 20, 20 << 20, false},
	} {
		if bulk := read(new(demand), c.readers, c.size, c.every, none); bulk != c.bulk {
			t.Errorf("%s: bulk is %v", name, bulk)
		}
	}
	var first, second, third demand
	read(&first, 1, 4<<10, 4<<10, none)
	if !read(&second, 1, 4<<10, 100<<10, func() *demand { return &first }) {
		t.Error("the file after a dense one is read page by page")
	}
	if read(&third, 1, 4<<10, 100<<10, func() *demand { return &second }) {
		t.Error("bulk reads go on after the dense reader has left")
	}
	if now = now.Add(2 * demandMemory); read(&first, 1, 4<<10, 100<<10, none) {
		t.Error("a file stays dense for later readers")
	}
}

func TestScatteredRecordsAreReadAlone(t *testing.T) {
	t.Parallel()
	l := openLog(t, Config{Dir: t.TempDir(), Disk: realDisk(), SegmentSize: 4 << 20})
	for len(l.list()) < 2 {
		appendSized(t, l, 100, 1000)
	}
	awaitSealed(t, l, 1)
	s := l.list()[0]
	var wanted []segment.LSN
	for lsn := s.base; lsn <= s.lastLSN(); lsn += 100 {
		wanted = append(wanted, lsn)
	}
	for _, prefetch := range []bool{false, true} {
		l.releaseRead()
		must(t, s.dropPages(s.size))
		v, before, prefetches := l.NewView(), cachedPages(t, s), 0
		for i, lsn := range wanted {
			if prefetch && v.WantsPrefetch() {
				v.Prefetch(slices.Values(append(wanted[i:], l.Last()+1)))
				prefetches++
			}
			if r, err := v.Record(lsn); err != nil || r.LSN() != lsn {
				t.Fatalf("record %d: %v", lsn, err)
			}
			v.Release()
		}
		if read := cachedPages(t, s) - before; read > 2*len(wanted) {
			t.Errorf("prefetch %v: %d pages were read for %d records", prefetch, read, len(wanted))
		}
		if prefetch && before == 0 && prefetches != 1 { // a file system in memory drops nothing
			t.Errorf("%d prefetches, want 1", prefetches)
		}
	}
}

func TestCopiedRecordsAreCheckedAndStayValid(t *testing.T) {
	t.Parallel()
	l := openLog(t, Config{Dir: t.TempDir(), SegmentSize: 1 << 20})
	for len(l.list()) < 2 {
		appendSized(t, l, 10, 4000)
	}
	awaitSealed(t, l, 1)
	s, v := l.list()[0], l.NewView()
	defer v.Release()
	damaged := s.base + 105
	file, err := os.OpenFile(s.path, os.O_WRONLY, 0)
	must(t, err)
	defer file.Close()
	if _, err := file.WriteAt([]byte("!"), s.place(s.places.Load(), damaged)+2000); err != nil {
		t.Fatal(err)
	}
	got := make(map[segment.LSN]segment.Record)
	for i := range segment.LSN(200) { // more than the view has space for
		lsn := s.base + i*21%200
		if r, err := v.Record(lsn); err == nil && lsn != damaged {
			got[lsn] = r
		} else if lsn != damaged || !errors.Is(err, segment.ErrCorrupt) {
			t.Fatalf("record %d: %v", lsn, err)
		}
	}
	for lsn, r := range got {
		if r.LSN() != lsn || !r.Valid() {
			t.Errorf("record %d has changed before Release", lsn)
		}
	}
	if v.used == 0 {
		t.Error("no record was copied")
	}
	await(t, "the file to be closed", func() bool { return s.reading.Load() == nil })
}
