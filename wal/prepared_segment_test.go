package wal

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
)

// foresighted is a log whose segments begin with a topology snapshot of so many records of 16 KiB, which is made ahead. What has
// changed since is one more record, or too much while stale says so.
func foresighted(records int, stale *atomic.Bool) Config {
	var long, short segment.Batch
	for i := range records {
		long.Append(segment.KindTopologySnapshot, 0, 0, 7, bytes.Repeat([]byte{byte(i)}, 16<<10))
	}
	short.Append(segment.KindTopologySnapshot, 0, 0, 7, []byte("since"))
	return Config{
		Catalogue: func() []*segment.Batch { return []*segment.Batch{&long, &short} },
		SnapshotAhead: SnapshotAhead{
			Long: func() bool { return true },
			Make: func() (*segment.Batch, func() (*segment.Batch, bool)) {
				return &long, func() (*segment.Batch, bool) { return &short, !stale.Load() }
			},
		},
	}
}

// topology snapshots are the sizes of the topology snapshots that files of the log begin with, 0 for none.
func catalogues(t testing.TB, l *Log) (sizes []int) {
	t.Helper()
	for _, info := range l.Segments() {
		size := 0
		c := l.Cursor(info.Base)
		for c.Next() && c.Record().Kind() == segment.KindTopologySnapshot && c.LSN() <= info.Last {
			size += len(c.Record().Payload())
		}
		c.Close()
		sizes = append(sizes, size)
	}
	return sizes
}

// locked reports whether the caller's caller writes with the append lock held, which the names of functions say.
func locked() bool {
	callers := make([]uintptr, 20)
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers)])
	for {
		frame, more := frames.Next()
		if strings.HasSuffix(frame.Function, "Locked") {
			return true
		}
		if !more {
			return false
		}
	}
}

// However long the topology snapshot, a segment's start writes a bounded number of bytes while appends wait.
func TestLongCatalogueIsNotWrittenWhileAppendsWait(t *testing.T) {
	for _, records := range []int{2, testsize.Pick(12, 60, 60)} { // half a segment, and many of them
		t.Run(fmt.Sprint(records), func(t *testing.T) {
			var written atomic.Int64
			disk := unsyncedDisk()
			disk.WriteAt = func(file *os.File, p []byte, at int64) (int, error) {
				if locked() {
					written.Add(int64(len(bytes.TrimRight(p, "\x00")))) // not the zeros that complete a block
				}
				return file.WriteAt(p, at)
			}
			cfg := foresighted(records, new(atomic.Bool))
			cfg.Dir, cfg.Disk, cfg.SegmentSize = t.TempDir(), disk, 64<<10
			l := openLog(t, cfg)
			first := l.Segments()[0].Base
			written.Store(0) // a start may write it all
			appended, want := int64(0), []string(nil)
			for l.SnapshotLSN() <= first {
				text := fmt.Sprintf("%06d %s", len(want), strings.Repeat("x", 1000))
				appendBodies(t, l, text)
				want, appended = append(want, text), appended+1200
				if len(want)%100 == 0 {
					must(t, l.SyncTo(t.Context(), l.Last()))
					runtime.Gosched()
				}
			}
			if most := appended + int64(len(l.Segments()))*(8<<10); written.Load() > most {
				t.Errorf("%d bytes written under the append lock, want at most %d", written.Load(), most)
			}
			whole := records*(16<<10) + len("since")
			if sizes := catalogues(t, l); !slices.Contains(sizes[1:], whole) || slices.ContainsFunc(sizes, func(n int) bool { return n != 0 && n != whole }) {
				t.Errorf("files begin with catalogues of %v bytes, want %d or none", sizes, whole)
			}
			closeLog(t, l)
			l = openLog(t, cfg)
			if got := bodies(t, l); !slices.Equal(got, want) {
				t.Errorf("%d messages of %d", len(got), len(want))
			}
			closeLog(t, l)
		})
	}
}

// Where too much changes for a topology snapshot to be of use when the segment is full, one begins as soon as a topology snapshot is ready.
func TestSegmentBeginsEarlyForACatalogueThatIsLate(t *testing.T) {
	t.Parallel()
	var stale atomic.Bool
	cfg := foresighted(4, &stale)
	cfg.Dir, cfg.SegmentSize = t.TempDir(), 64<<10
	l := openLog(t, cfg)
	first := l.Segments()[0].Base
	stale.Store(true)
	rotated(t, l, 60)
	if stated := l.SnapshotLSN(); stated > first {
		t.Fatalf("a catalogue at record %d, which was too old", stated)
	}
	await(t, "a late catalogue", func() bool {
		stale.Store(false)
		appendBodies(t, l, "more") // behind a topology snapshot there must be something
		stale.Store(true)
		_ = l.SyncTo(t.Context(), l.Last())
		return l.SnapshotLSN() > first
	})
	closeLog(t, l)
}

// The file of a topology snapshot that was made ahead has all but some bytes. A power cut may leave any of those out.
func TestPowerCutWhileACatalogueIsNumbered(t *testing.T) {
	t.Parallel()
	cfg := foresighted(20, new(atomic.Bool))
	cfg.Dir, cfg.SegmentSize = t.TempDir(), 64<<10
	l := openLog(t, cfg)
	first := l.Segments()[0].Base
	for l.SnapshotLSN() <= first {
		rotated(t, l, len(l.Segments())+1)
		must(t, l.SyncTo(t.Context(), l.Last()))
	}
	stated := l.SnapshotLSN()
	dir := clone(t, cfg.Dir)
	closeLog(t, l)
	paths := segmentPaths(t, dir)
	i := slices.IndexFunc(paths, func(path string) bool { return strings.HasSuffix(path, segmentName(stated)) })
	for _, path := range paths[i+1:] {
		must(t, os.Remove(path))
	}
	lost, cuts := 0, testsize.Pick(10, 40, 200)
	for seed := range uint64(cuts) {
		chance := rand.New(rand.NewPCG(seed, 1))
		cut := clone(t, dir)
		edit(t, segmentPaths(t, cut)[i], func(data []byte) []byte {
			data = unseal(data)
			header, err := segment.ParseHeader(data)
			must(t, err)
			batch, err := segment.ParseBatch(data, segment.HeaderSize, header.Epoch)
			must(t, err)
			if chance.IntN(3) == 0 {
				clear(data[segment.HeaderSize : segment.HeaderSize+segment.BatchHeaderSize])
			}
			for at := range batch.Records() {
				if chance.IntN(10) == 0 {
					clear(data[at : at+16])
				}
			}
			clear(data[segment.HeaderSize+batch.Length:])
			return data
		})
		after := openOnly(t, Config{Dir: cut, SegmentSize: cfg.SegmentSize, Catalogue: cfg.Catalogue})
		r := after.Recovery()
		if len(r.Quarantined) > 0 || r.Last != stated-1 && r.Last != stated+19 {
			t.Fatalf("seed %d: the log ends with record %d; the catalogue begins with %d; %+v", seed, r.Last, stated, r)
		}
		if r.Last < stated {
			lost++
		}
		must(t, after.Start())
		appendBodies(t, after, "after")
		closeLog(t, after)
	}
	if lost == 0 || lost == cuts {
		t.Errorf("%d of %d catalogues were torn", lost, cuts)
	}
	t.Logf("crash: 1 rounds, %d cut points, %d faults, %d looked for, 0 lost", cuts, lost, cuts*int(stated-1))
}

func TestPostponedSnapshotIsWrittenOnceItIsDue(t *testing.T) {
	cfg := foresighted(2, new(atomic.Bool))
	cfg.Dir, cfg.Disk, cfg.SegmentSize = t.TempDir(), unsyncedDisk(), 64<<10
	cfg.SnapshotAhead.Postponed = func() int64 { return 32 << 10 }
	start := func() *Log {
		l, err := Open(cfg)
		must(t, err)
		must(t, l.Start())
		return l
	}
	lastContinues := func(l *Log) bool { return l.Segments()[len(l.Segments())-1].Continues }
	for _, log := range []string{"is empty", "ends with a snapshot"} {
		l := start()
		if lastContinues(l) {
			t.Errorf("a log that %s has begun without a snapshot", log)
		}
		closeLog(t, l)
	}
	l := start()
	appendBodies(t, l, "m")
	closeLog(t, l)

	// Each term writes far less than makes a snapshot due, so the bytes of all terms must count.
	l = start()
	first := l.SnapshotLSN()
	if !lastContinues(l) {
		t.Error("the snapshot was not postponed")
	}
	for range 2 * snapshotShare {
		appendBodies(t, l, strings.Repeat("x", 32<<10))
		closeLog(t, l)
		l = start()
	}
	for deadline := time.Now().Add(time.Minute); l.SnapshotLSN() == first; runtime.Gosched() {
		if time.Now().After(deadline) || l.Written() > snapshotShare*(16<<10) {
			t.Fatal("no snapshot follows")
		}
		appendBodies(t, l, "m")
		must(t, l.SyncTo(t.Context(), l.Last()))
	}
	closeLog(t, l)
	verify(t, cfg.Dir)
}
