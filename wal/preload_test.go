package wal

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// interleavedLog is a log whose first file is only on disk. Its queues take turns, and its bodies do not compress.
type interleavedLog struct {
	*Log
	file   *segmentFile
	wanted []segment.LSN // the records of one queue in that file
	waits  atomic.Int64
}

func openInterleaved(t *testing.T, queues int, grouped bool) *interleavedLog {
	l, disk := new(interleavedLog), realDisk()
	disk.ReadWaited = func() { l.waits.Add(1) }
	l.Log = openLog(t, Config{Dir: t.TempDir(), Disk: disk, SegmentSize: 16 << 20, Direct: DirectNever})
	if !platform.OverwritesInPlace(l.dir) {
		lane.Unsupported(t, "evicting a file from memory needs ext4 or XFS")
	}
	random, body := rand.NewChaCha8([32]byte{}), make([]byte, 1000)
	for len(l.list()) < 2 {
		var b segment.Batch
		for q := range queues {
			_, _ = random.Read(body) // never fails
			addPublish(&b, string(body), segment.QueueID(q+1))
		}
		must(t, l.Append(&b, func(first segment.LSN) { l.wanted = append(l.wanted, first+7) }))
	}
	l.wanted = l.wanted[:len(l.wanted)-1]
	awaitSealed(t, l.Log, 1)
	must(t, l.SyncTo(t.Context(), l.Last()))
	if grouped {
		compactFiles(t, l.Log, 0, 0, every(1))
	}
	l.file = l.list()[0]
	l.releaseRead()
	must(t, l.file.dropPages(l.file.size))
	l.waits.Store(0)
	return l
}

func (l *interleavedLog) wantWaits(t *testing.T, most int) {
	t.Helper()
	if n := l.waits.Load(); n == 0 || n > int64(most) {
		t.Errorf("%d waits for the disk, want 1 to %d", n, most)
	}
}

// inEachLayout runs a test on a segment, on a file with blocks for each queue, and on one whose queues are so small that they share blocks.
func inEachLayout(t *testing.T, test func(*testing.T, *interleavedLog)) {
	t.Parallel()
	for name, layout := range map[string]struct {
		queues  int
		grouped bool
	}{"segment": {150, false}, "grouped": {150, true}, "shared blocks": {2000, true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, openInterleaved(t, layout.queues, layout.grouped))
		})
	}
}

func TestPreloadServesAnyViewWithFewWaits(t *testing.T) {
	inEachLayout(t, func(t *testing.T, l *interleavedLog) {
		loader := l.NewView()
		for i, lsn := range l.wanted {
			reader, before := l.NewView(), l.waits.Load()
			if reader.InMemory(lsn) && i == 0 || l.waits.Load() != before {
				t.Fatalf("record %d: InMemory has found an evicted record, or has waited", lsn)
			}
			loader.Preload(l.wanted[i:])
			loader.Release()
			before = l.waits.Load()
			if !reader.InMemory(lsn) {
				t.Fatalf("record %d is not in memory after Preload", lsn)
			}
			if r, err := reader.Record(lsn); err != nil || r.LSN() != lsn || l.waits.Load() != before {
				t.Fatalf("record %d: error %v, %d waits", lsn, err, l.waits.Load()-before)
			}
			reader.Release()
		}
		if l.file.old != nil {
			l.wantWaits(t, 1) // for two or more blocks
		} else {
			l.wantWaits(t, len(l.wanted)/4)
		}
		if cached, all := cachedPages(t, l.file), int(l.file.size/directPage); cached > all/8 {
			t.Errorf("%d of %d pages were read for one queue", cached, all)
		}
	})
}

func TestReadingPreloadedRecordsAgainReadsNoOthers(t *testing.T) {
	t.Parallel()
	l := openInterleaved(t, 60, false)
	v := l.NewView()
	defer v.Release()
	for some := range slices.Chunk(l.wanted, 50) {
		for range 3 { // as a retry does, which first chooses its messages
			for i, lsn := range some {
				v.Preload(some[i:])
				_, err := v.Record(lsn)
				must(t, err)
			}
		}
	}
	if cached, all := cachedPages(t, l.file), int(l.file.size/directPage); cached > all/4 {
		t.Errorf("%d of %d pages were read for one queue", cached, all)
	}
}

func TestACursorReadsInRunsAndKnowsWhenItWillWait(t *testing.T) {
	inEachLayout(t, func(t *testing.T, l *interleavedLog) {
		c, records := l.Cursor(1), 0
		defer c.Close()
		for ; c.LSN() < l.file.lastLSN(); records++ {
			before, inMemory := l.waits.Load(), records%100 == 0 && c.InMemory()
			if !c.Next() || inMemory && l.waits.Load() != before {
				t.Fatalf("record %d: error %v; in memory: %v", c.LSN(), c.Err(), inMemory)
			}
		}
		l.wantWaits(t, records/50)
		again := l.Cursor(l.wanted[1])
		defer again.Close()
		if !again.InMemory() {
			t.Error("a record that has just been read is not in memory")
		}
	})
}

func TestAFollowersEntriesAreReadInRuns(t *testing.T) {
	t.Parallel()
	l := openInterleaved(t, 8, false)
	// The kernel's read-ahead could stay ahead of a slow reader, and the log would have nothing left to read.
	must(t, unix.Madvise(l.file.mapping.Bytes(), unix.MADV_RANDOM))
	entries := l.Entries(1)
	for range l.wanted {
		_, err := entries.Next()
		must(t, err)
	}
	l.wantWaits(t, len(l.wanted)/16)
}
