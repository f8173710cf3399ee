//go:build linux && !portable

package wal

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/segment"
)

func TestNewFilesTakeTheMemoryOfConsumedOnes(t *testing.T) {
	var needed atomic.Uint64 // the preallocator asks too
	l := openLog(t, Config{Dir: t.TempDir(), Disk: realDisk(), NeededFrom: func() segment.LSN { return segment.LSN(needed.Load()) }})
	var fs unix.Statfs_t
	if err := unix.Statfs(l.cfg.Dir, &fs); err != nil || fs.Type == unix.TMPFS_MAGIC {
		lane.Unsupported(t, "the temporary folder is in memory, from which nothing can be dropped: %v", err)
	}
	want := rotated(t, l, 6)
	must(t, l.SyncTo(t.Context(), l.Last()))
	awaitSealed(t, l, 5)
	await(t, "all spares, after which the preallocator rests", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.spares.ready) == readySpares
	})
	cached := func() (all []bool) {
		for _, s := range l.list()[:5] {
			all = append(all, cachedPages(t, s) > 0)
		}
		return all
	}
	for _, step := range []struct {
		needed int   // the first segment with a record that is needed
		bytes  int64 // of the new file
		want   []bool
	}{
		{needed: 0, bytes: 1 << 30, want: []bool{true, true, true, true, true}},
		{needed: 3, bytes: 2 * testSegmentSize, want: []bool{false, false, true, true, true}},
		{needed: 3, bytes: 1 << 30, want: []bool{false, false, false, true, true}},
	} {
		needed.Store(uint64(l.list()[step.needed].base))
		l.pages.uncacheConsumed(step.bytes)
		if got := cached(); !slices.Equal(got, step.want) {
			t.Errorf("needed from segment %d on, new file of %d bytes: segments in memory %v, want %v", step.needed, step.bytes, got, step.want)
		}
	}
	if got := bodies(t, l); !slices.Equal(got, want) {
		t.Errorf("%d messages of %d", len(got), len(want))
	}
	closeLog(t, l)
}

// BenchmarkNewSegments is a log that grows behind its consumers, and without any: what each MiB costs, the preallocator included.
func BenchmarkNewSegments(b *testing.B) {
	for _, consumed := range []bool{true, false} {
		b.Run(fmt.Sprintf("consumed=%v", consumed), func(b *testing.B) {
			var l *Log
			cfg := Config{Dir: b.TempDir(), SegmentSize: sized[int64](8<<20, 1<<20), Disk: realDisk()}
			if consumed {
				cfg.NeededFrom = func() segment.LSN { return l.Last() + 1 }
			}
			l = openOnly(b, cfg)
			if err := l.Start(); err != nil {
				b.Fatal(err)
			}
			var batch segment.Batch
			body := make([]byte, 1024)
			var before, after unix.Rusage
			if err := unix.Getrusage(unix.RUSAGE_SELF, &before); err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				for end := l.Written() + 1<<20; l.Written() < end; {
					fillBatch(&batch, 64, 1024, body)
					batch.Durable = true
					if err := l.Append(&batch, nil); err != nil {
						b.Fatal(err)
					}
				}
			}
			if err := unix.Getrusage(unix.RUSAGE_SELF, &after); err != nil {
				b.Fatal(err)
			}
			used := after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano()
			b.ReportMetric(float64(used)/1000/float64(b.N), "cpu-us/MiB")
		})
	}
}

func TestAFileThatIsReplayedAgainStaysCached(t *testing.T) {
	l := openLog(t, Config{Dir: t.TempDir(), Disk: realDisk(), SegmentSize: 1 << 20})
	for len(l.list()) < 2 {
		appendSized(t, l, 1, 60_000)
	}
	awaitSealed(t, l, 1)
	s := l.list()[0]
	must(t, s.dropPages(s.size))
	if cachedPages(t, s) > 0 {
		lane.Unsupported(t, "the temporary folder is in memory, from which nothing can be dropped")
	}
	pages := int(s.end.Load()) / unix.Getpagesize()
	for replay, stays := range []bool{false, true} {
		l.releaseRead()
		l.pages.uncacheDrained(s.base)
		bodies(t, l)
		l.pages.uncacheDrained(s.lastLSN() + 1)
		if n := cachedPages(t, s); n > pages/2 != stays {
			t.Errorf("after replay %d, %d of %d pages are in memory", replay+1, n, pages)
		}
	}
}
