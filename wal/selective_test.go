package wal

import (
	"crypto/rand"
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

// fillInterleaved fills a segment with random bodies for 100 queues in turn, and returns the records of queue 1. Each batch ends with an
// acknowledgement of its last message. Segments begin with topology snapshots, as a broker's do.
func fillInterleaved(t *testing.T, cfg Config, bodySize int) (l *Log, first []segment.LSN) {
	cfg.Dir, cfg.Disk = t.TempDir(), realDisk()
	cfg.Catalogue = func() []*segment.Batch {
		var b segment.Batch
		b.Append(segment.KindTopologySnapshot, 0, 0, 0, []byte("topology"))
		return []*segment.Batch{&b}
	}
	l = openLog(t, cfg)
	body := make([]byte, bodySize)
	for len(l.list()) < 2 {
		var b segment.Batch
		for queue := range segment.QueueID(100) {
			rand.Read(body)
			addPublish(&b, string(body), 1+queue)
		}
		b.AppendSettle(0, 0, 100, segment.SettleAck, []segment.Range{{From: l.Last() + 100, To: l.Last() + 100}})
		must(t, l.Append(&b, func(lsn segment.LSN) { first = append(first, lsn) }))
	}
	awaitSealed(t, l, 1)
	must(t, l.SyncTo(t.Context(), l.Last()))
	return l, first[:len(first)-1]
}

// bytesRead drops a file from the page cache, and returns a function that tells how much of it has been read since.
func bytesRead(t *testing.T, l *Log, s *segmentFile) func() int {
	must(t, l.lease(s))
	t.Cleanup(s.mapping.Release)
	l.releaseRead()
	must(t, s.dropPages(s.size))
	before := cachedPages(t, s)
	return func() int { return (cachedPages(t, s) - before) * os.Getpagesize() }
}

// keepOnly compacts the first file down to some records.
func keepOnly(t *testing.T, l *Log, needed []segment.LSN) (Compacted, error) {
	needs := func(lsn segment.LSN) bool { _, ok := slices.BinarySearch(needed, lsn); return ok }
	return l.RunCompaction(t.Context(), Compaction{From: 1, To: l.list()[0].lastLSN(), Needed: needs, Filter: keep(needs), Ready: func() error { return nil }})
}

func TestOneQueueOfACompactedFileIsReadAlone(t *testing.T) {
	t.Parallel()
	for _, size := range []int64{3 << 20, 30 << 20} {
		for _, bodySize := range []int{100, 1000} {
			l, wanted := fillInterleaved(t, Config{SegmentSize: size}, bodySize)
			compactFiles(t, l, 0, 0, every(1))
			closeLog(t, l)
			l = openOnly(t, l.cfg) // its tables are unchecked
			v, read := l.NewView(), bytesRead(t, l, l.list()[0])
			for _, lsn := range wanted {
				if r, err := v.Record(lsn); err != nil || r.LSN() != lsn {
					t.Fatalf("record %d: %v", lsn, err)
				}
				v.Release()
			}
			if delivered := len(wanted) * bodySize; read() > 3*delivered {
				t.Errorf("bodies of %d bytes in a file of %d: %d bytes read for %d", bodySize, size, read(), delivered)
			}
		}
	}
}

func TestCompactionDoesNotReadDeadRecords(t *testing.T) {
	t.Parallel()
	for _, size := range []int64{2 << 20, 20 << 20} {
		for _, compacted := range []bool{false, true} {
			l, first := fillInterleaved(t, Config{SegmentSize: size}, 4000)
			if compacted {
				compactFiles(t, l, 0, 0, every(1))
			}
			needed, want := first[1:3], l.Cursor(first[1])
			want.Next()
			wantTime, wantBody := want.Time(), body(t, want.Record())
			want.Close()
			read := bytesRead(t, l, l.list()[0])
			bytes, err := l.NeededSize(1, func(lsn segment.LSN) bool { return slices.Contains(needed, lsn) })
			if err != nil || bytes < 8000 || bytes > 8500 {
				t.Errorf("two records of 4000 bytes take %d: %v", bytes, err)
			}
			done, err := keepOnly(t, l, needed)
			if most := 40<<10 + size/100; err != nil || done.Survivors != 2 || int64(read()) > most || done.ReadBytes > most {
				t.Errorf("file of %d bytes, compacted %t: %d bytes read, %+v, %v", size, compacted, read(), done, err)
			}
			got := l.Cursor(0)
			if !got.Next() || body(t, got.Record()) != wantBody || !got.Time().Equal(wantTime) {
				t.Errorf("record %d has changed", needed[0])
			}
			got.Close()
		}
	}
}

func TestSelectiveCompactionStopsAtDamageToNeededRecords(t *testing.T) {
	t.Parallel()
	l, first := fillInterleaved(t, Config{SegmentSize: 1 << 20}, 1000)
	s := l.list()[0]
	must(t, l.lease(s))
	defer s.mapping.Release()
	file, err := os.OpenFile(s.path, os.O_WRONLY, 0)
	must(t, err)
	defer file.Close()
	damage := func(at int64) {
		_, err := file.WriteAt([]byte{s.mapping.Bytes()[at] ^ 0x40}, at)
		must(t, err)
	}
	footer := s.places.Load().footer
	damage(footer.At(int(first[1]-1)) + 500)
	damage(footer.At(int(first[2]-1)) - segment.BatchHeaderSize)
	for _, needed := range first[1:3] {
		if _, err := keepOnly(t, l, []segment.LSN{needed}); !errors.Is(err, segment.ErrCorrupt) {
			t.Errorf("record %d: %v", needed, err)
		}
	}
	damage(footer.EntryOffset(5) + 3)
	if _, err := keepOnly(t, l, first[3:]); !errors.Is(err, segment.ErrCorrupt) {
		t.Errorf("damaged flags were trusted: %v", err)
	}
	damage(footer.EntryOffset(5) + 3)
	if done, err := keepOnly(t, l, first[3:]); err != nil || done.Survivors != len(first[3:]) {
		t.Errorf("with damage only to dead records: %+v, %v", done, err)
	}
}

func TestCompactedFilesAreRetiredOneByOne(t *testing.T) {
	t.Parallel()
	l, _ := fillInterleaved(t, Config{}, 100)
	rotated(t, l, 5)
	for i := range 3 {
		compactFiles(t, l, i, i, every(2))
	}
	third := l.list()[2].base
	must(t, l.Retire(third+1))
	closeLog(t, l)
	if first := openOnly(t, l.cfg).First(); first != third {
		t.Errorf("the log begins with record %d, want %d", first, third)
	}
}
