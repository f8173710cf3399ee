package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// openDirect opens a log that may write directly, by default always and through a buffer of four chunks of 16 KiB.
func openDirect(t *testing.T, cfg Config) *Log {
	t.Helper()
	if cfg.Dir == "" {
		cfg.Dir = t.TempDir()
	}
	if cfg.Direct == DirectNever {
		cfg.Direct = DirectAlways
	}
	if cfg.WriteBuffer == 0 {
		cfg.WriteBuffer = 64 << 10
	}
	if cfg.SegmentSize == 0 {
		cfg.SegmentSize = 1 << 20
	}
	l := openLog(t, cfg)
	if !platform.OverwritesInPlace(l.dir) {
		lane.Unsupported(t, "direct writes need Linux, and a temporary folder on ext4 or XFS")
	}
	return l
}

// onDirectWrites returns a disk that calls before for each direct write, and fails the write with its error.
func onDirectWrites(before func() error) Disk {
	disk := unsyncedDisk()
	disk.WriteAt = func(file *os.File, p []byte, at int64) (int, error) {
		if isDirect(file) {
			if err := before(); err != nil {
				return 0, err
			}
		}
		return file.WriteAt(p, at)
	}
	return disk
}

// appendSized appends n batches of one record with a body of about that size, and returns the bodies.
func appendSized(t *testing.T, l *Log, n, size int) (added []string) {
	t.Helper()
	for range n {
		text := fmt.Sprintf("%d %s", l.Last()+1, strings.Repeat(string(rune('a'+l.Last()%26)), size))
		appendBodies(t, l, text)
		added = append(added, text)
	}
	return added
}

// wantBodies syncs the log, and compares it with want through the log, through a Reader, and after a restart.
func wantBodies(t *testing.T, l *Log, want []string) {
	t.Helper()
	must(t, l.SyncTo(t.Context(), l.Last()))
	if got := bodies(t, l); !slices.Equal(got, want) {
		t.Fatalf("the log has %d messages, want %d others", len(got), len(want))
	}
	closeLog(t, l)
	if got := bodies(t, openOnly(t, Config{Dir: l.cfg.Dir, SegmentSize: l.cfg.SegmentSize})); !slices.Equal(got, want) {
		t.Fatalf("after a restart the log has %d messages, want %d others", len(got), len(want))
	}
}

func TestDirectWritesLeaveThePageCacheAlone(t *testing.T) {
	t.Parallel()
	l := openDirect(t, Config{Disk: realDisk(), SegmentSize: 8 << 20})
	want := appendSized(t, l, 400, 10_000)
	must(t, l.SyncTo(t.Context(), l.Last()))
	if s := l.Stats(); s.Direct != s.Appended {
		t.Errorf("%d of %d bytes were written directly", s.Direct, s.Appended)
	}
	if cached := int64(cachedPages(t, l.list()[0]) * os.Getpagesize()); cached > l.Written()/4 {
		t.Errorf("%d bytes are in memory after %d were appended", cached, l.Written())
	}
	wantBodies(t, l, want)
}

func TestARecordStaysValidWhileItsChunkIsUsedAgain(t *testing.T) {
	t.Parallel()
	l := openDirect(t, Config{})
	want := appendSized(t, l, 1, 20_000)
	v := l.NewView()
	defer v.Release()
	record, err := v.Record(1)
	must(t, err)
	for range 200 { // several segments, and many turns of the buffer
		want = append(want, appendSized(t, l, 1, 20_000)...)
		if got := body(t, record); got != want[0] {
			t.Fatalf("after %d appends the held record is %.20q", l.Last(), got)
		}
	}
	wantBodies(t, l, want)
}

func TestTheWriteBufferGrowsOnlyForAReaderThatFallsBehind(t *testing.T) {
	t.Parallel()
	const most = 8 * hugePage
	l := openDirect(t, Config{SegmentSize: 80 << 20, WriteBuffer: most})
	v := l.NewView()
	defer v.Release()
	allocatedAfter := func(lag segment.LSN) int64 {
		for range 24 {
			appendSized(t, l, 1, 1<<20)
			_, err := v.Record(max(l.Last(), lag+1) - lag)
			if err = errors.Join(err, l.SyncTo(t.Context(), l.Last())); err != nil {
				t.Fatal(err)
			}
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.direct.buffer.Load().allocated
	}
	if got := allocatedAfter(2); got != minChunks*hugePage {
		t.Errorf("with a reader 2 MiB behind, the buffer has %d bytes", got)
	}
	for lsn := l.Last() - 11; lsn <= l.Last()-10; lsn++ {
		_, err := v.Record(lsn)
		must(t, err)
	}
	if got := allocatedAfter(2); got <= minChunks*hugePage || got == most {
		t.Errorf("after a reader has missed 2 MiB, the buffer has %d bytes", got)
	}
	if got := allocatedAfter(20); got != most {
		t.Errorf("with a reader 20 MiB behind, the buffer has %d bytes", got)
	}
}

func TestTheWriteBufferKeepsAScatteredSegmentUntilItIsRegrouped(t *testing.T) {
	t.Parallel()
	for _, keeps := range []bool{false, true} {
		var jumps atomic.Int64
		l := openDirect(t, Config{SegmentSize: 12 << 20, WriteBuffer: 8 << 20, KeepsScattered: keeps, Jumps: func() int64 { return jumps.Add(1000) }})
		want := appendSized(t, l, 20, 1<<20)
		first := l.list()[0]
		if got := first.buffered.has(segment.HeaderSize, directPage); got != keeps {
			t.Errorf("KeepsScattered is %v, and the buffer has the oldest record: %v", keeps, got)
		}
		await(t, "the footer", first.sealed)
		if _, err := l.Regroup(t.Context(), first.base, first.lastLSN()); err != nil {
			t.Fatal(err)
		}
		if first.buffered.to.Load() != 0 {
			t.Error("the buffer still has the replaced segment")
		}
		wantBodies(t, l, want)
	}
}

func TestBulkAppendsAwaitARegroupingOnlyOnASlowDisk(t *testing.T) {
	t.Parallel()
	var jumps atomic.Int64
	var holds atomic.Bool
	writing, resume, ended, disk := make(chan struct{}), make(chan struct{}), make(chan error), unsyncedDisk()
	disk.Datasync = func(file *os.File) error {
		if strings.HasSuffix(file.Name(), temporarySuffix) && holds.Swap(false) {
			close(writing)
			<-resume
		}
		return nil
	}
	l := openLog(t, Config{Dir: t.TempDir(), Disk: disk, SegmentSize: 6 << 20, Jumps: func() int64 { return jumps.Add(1000) }})
	appendSized(t, l, 7, 1<<20)
	first := l.list()[0]
	await(t, "the footer", first.sealed)
	holds.Store(true)
	go func() {
		_, err := l.Regroup(t.Context(), first.base, first.lastLSN())
		ended <- err
	}()
	<-writing
	l.direct.slow.Store(true)
	if l.AwaitsRegrouping() != nil {
		t.Error("appends wait although the active segment has room")
	}
	appendSized(t, l, 3, 1<<20)
	awaited := l.AwaitsRegrouping()
	l.direct.slow.Store(false)
	if awaited == nil || l.AwaitsRegrouping() != nil {
		t.Errorf("appends wait on a slow disk: %v, on a fast one: %v", awaited != nil, l.AwaitsRegrouping() != nil)
	}
	close(resume)
	must(t, <-ended)
	if awaited != nil {
		<-awaited
	}
}

func TestBatchesLargerThanTheWriteBufferOrASegment(t *testing.T) {
	t.Parallel()
	l := openDirect(t, Config{})
	var want []string
	for _, size := range []int{10, 300_000, 10, 3 << 20, 4000, 64 << 10} {
		want = append(want, appendSized(t, l, 1, size)...)
	}
	wantBodies(t, l, want)
}

// The footer is written through the page cache, into a range that a window has covered.
func TestWindowsDoNotHideFooters(t *testing.T) {
	t.Parallel()
	l := openDirect(t, Config{SegmentSize: minSegmentSize, WriteBuffer: 8 << 20})
	want := appendSized(t, l, 1000, 10)
	awaitSealed(t, l, len(l.Segments())-1)
	wantBodies(t, l, want)
}

func TestReadersFollowDirectWrites(t *testing.T) {
	t.Parallel()
	const writers, each = 3, 300
	l := openDirect(t, Config{})
	var all sync.WaitGroup
	for range writers {
		all.Go(func() {
			var b segment.Batch
			for i := range each {
				b.Reset()
				addPublish(&b, strings.Repeat("x", i*37), 1)
				b.Durable = i%10 == 0
				if err := l.Append(&b, nil); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	follow := func(cursor *Cursor, refresh func() error) {
		defer cursor.Close()
		for seen := 0; seen < writers*each && !t.Failed(); {
			if !cursor.Next() {
				if err := errors.Join(cursor.Err(), refresh()); err != nil {
					t.Error(err)
				}
			} else if seen++; !cursor.Record().Valid() || cursor.LSN() != segment.LSN(seen) {
				t.Errorf("record %d is damaged or has the number %d", seen, cursor.LSN())
			}
		}
	}
	r := openReader(t, l.cfg.Dir)
	defer r.Close()
	all.Go(func() { follow(l.Cursor(1), func() error { return nil }) })
	all.Go(func() { follow(r.Cursor(1), r.Refresh) }) // the last batches reach it without a sync
	all.Wait()
	closeLog(t, l)
}

func TestARefusedDirectWriteFallsBackToThePageCache(t *testing.T) {
	t.Parallel()
	l := openDirect(t, Config{Disk: onDirectWrites(func() error { return unix.EINVAL })})
	want := appendSized(t, l, 50, 5000)
	await(t, "the end of direct writes", func() bool { return l.direct.buffer.Load() == nil })
	want = append(want, appendSized(t, l, 300, 5000)...)
	if l.direct.buffer.Load() != nil {
		t.Error("the log tries direct writes again")
	}
	wantBodies(t, l, want)
}

func TestAFailedWriteOfTheWriteBufferStopsTheLog(t *testing.T) {
	t.Parallel()
	var broken atomic.Bool
	l := openDirect(t, Config{Disk: onDirectWrites(func() error {
		if broken.Swap(false) { // only once: a second try would succeed
			return unix.EIO
		}
		return nil
	})})
	want := appendSized(t, l, 5, 100)
	must(t, l.SyncTo(t.Context(), 5))
	broken.Store(true)
	lost := appendSized(t, l, 1, 100)
	if err := l.SyncTo(t.Context(), 6); !errors.Is(err, ErrStopped) || !errors.Is(err, unix.EIO) || l.Synced() != 5 {
		t.Fatalf("sync: %v, and record %d counts as synced", err, l.Synced())
	}
	v := l.NewView()
	defer v.Release()
	record, err := v.Record(6)
	must(t, err)
	if err := l.Close(); !errors.Is(err, unix.EIO) {
		t.Errorf("close: %v", err)
	}
	if got := body(t, record); got != lost[0] {
		t.Errorf("a record that was held across the failure is %q", got)
	}
	if got := bodies(t, openOnly(t, Config{Dir: l.cfg.Dir})); !slices.Equal(got, want) {
		t.Errorf("after a restart the log has %d messages, want %d", len(got), len(want))
	}
	t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", len(want))
}

func TestADirectWriteOnAFullDiskDeletesASpare(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	spares := func() int { found, _ := filepath.Glob(filepath.Join(dir, "spare-*")); return len(found) }
	var refused atomic.Bool // only once: the flusher and an append may each meet a full disk, and each would delete a spare
	l := openDirect(t, Config{Dir: dir, Disk: onDirectWrites(func() error {
		if spares() == readySpares && !refused.Swap(true) {
			return unix.ENOSPC
		}
		return nil
	})})
	await(t, "all spares", func() bool { return l.Stats().Spares == readySpares })
	want := appendSized(t, l, 50, 5000)
	if n := spares(); n != readySpares-1 {
		t.Errorf("%d spares are left of %d", n, readySpares)
	}
	wantBodies(t, l, want)
	t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", len(want))
}

func TestACopyHasTheRecordsInTheWriteBuffer(t *testing.T) {
	t.Parallel()
	l, to := openDirect(t, Config{}), t.TempDir()
	want := appendSized(t, l, 3, 100)
	defer l.Hold()()
	if _, err := l.CopyTo(t.Context(), to); err != nil {
		t.Fatal(err)
	}
	if got := bodies(t, openOnly(t, Config{Dir: to})); !slices.Equal(got, want) {
		t.Errorf("the copy has %d messages, want %d", len(got), len(want))
	}
}

func TestTheLogBypassesThePageCacheOnlyWhileItGrowsQuickly(t *testing.T) {
	t.Parallel()
	var now atomic.Int64
	l := openDirect(t, Config{Direct: DirectAuto, SegmentSize: 4 << 20, WriteBuffer: 1 << 20, Now: now.Load})
	const size, step = 100 << 10, bypassAfter/(100<<10) + 2
	now.Add(1000)
	want := appendSized(t, l, step, size)
	if l.direct.buffer.Load() != nil {
		t.Fatal("the log bypasses the page cache at 8 MiB a second")
	}
	for range 2 {
		await(t, "direct writes", func() bool {
			if len(want) < 8*step { // the clock stands still, so any amount is fast
				want = append(want, appendSized(t, l, 1, size)...)
			}
			return l.direct.buffer.Load() != nil
		})
		before := l.Stats().Direct
		if want = append(want, appendSized(t, l, 20, size)...); l.Stats().Direct == before {
			t.Error("nothing was written directly")
		}
		now.Add(60_000)
		await(t, "the return to the page cache", func() bool { return l.direct.buffer.Load() == nil })
		want = append(want, appendSized(t, l, 1, 10)...) // into the block that the last direct write has padded
	}
	wantBodies(t, l, want)
}

func TestAtSyncOSTheKernelHasEachRecordAtOnce(t *testing.T) {
	t.Parallel()
	l := openDirect(t, Config{Sync: SyncOS})
	want := appendSized(t, l, 3, 100)
	if got := bodies(t, openOnly(t, Config{Dir: clone(t, l.cfg.Dir)})); !slices.Equal(got, want) || l.Stats().Direct != 0 {
		t.Errorf("the files have %d messages of %d, and %d bytes were written directly", len(got), len(want), l.Stats().Direct)
	}
}

func TestDirectWritesOnEachFileSystem(t *testing.T) {
	smalldisk.Each(t, func(t *testing.T, disk *smalldisk.Disk) {
		l := openLog(t, Config{Dir: filepath.Join(disk.Folder, "log"), Direct: DirectAlways, WriteBuffer: 256 << 10, SegmentSize: 1 << 20, Disk: realDisk()})
		want := appendSized(t, l, 300, 10_000)
		if direct := l.Stats().Direct > 0; direct != (disk.Name != smalldisk.Btrfs.Name && !platform.Portable) {
			t.Errorf("direct writes: %v", direct)
		}
		wantBodies(t, l, want)
	})
}

func TestDirectWritesLeaveNoDescriptorsOrMappingsBehind(t *testing.T) {
	l := openDirect(t, Config{}) // not parallel: other tests have write buffers too
	appendSized(t, l, 400, 10_000)
	mappings := func(name string) int {
		maps, err := os.ReadFile("/proc/self/maps")
		must(t, err)
		return strings.Count(string(maps), name)
	}
	if n := mappings(l.list()[0].path); n != 1 {
		t.Errorf("the first segment has %d mappings", n)
	}
	closeLog(t, l)
	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, fd := range descriptors {
		if path, _ := os.Readlink(fd); strings.HasPrefix(path, l.cfg.Dir) || strings.Contains(path, "write-buffer") {
			t.Errorf("%s is still open", path)
		}
	}
	if n := mappings("write-buffer"); n > 0 {
		t.Errorf("%d mappings of the write buffer are left", n)
	}
}

// A batch that needs another segment is refused, and smaller ones go on in the active segment.
func TestDirectWritesGoOnAfterARotationHasFailed(t *testing.T) {
	t.Parallel()
	for _, failing := range []string{"spare", "header"} {
		var full atomic.Bool
		var made atomic.Int32
		disk := unsyncedDisk()
		disk.Allocate = func(file *os.File, size int64, _ func(int64) error) error {
			if failing == "spare" && size >= 1<<20 && made.Add(1) > 2 {
				return unix.EMFILE
			}
			return file.Truncate(size)
		}
		disk.WriteAt = func(file *os.File, p []byte, at int64) (int, error) {
			if at == 0 && full.Load() {
				return 0, unix.EMFILE
			}
			return file.WriteAt(p, at)
		}
		l := openDirect(t, Config{Disk: disk, SegmentSize: 2 << 20})
		want := appendSized(t, l, 100, 10_000)
		full.Store(failing == "header")
		if err := tryAppend(l, strings.Repeat("x", 1500_000)); !errors.Is(err, ErrFull) {
			t.Fatalf("no %s: %v, want ErrFull", failing, err)
		}
		v := l.NewView()
		for range 200 {
			text := fmt.Sprint(l.Last()+1, strings.Repeat("s", 1000))
			var b segment.Batch
			addPublish(&b, text, 1)
			b.Vital, want = true, append(want, text)
			must(t, l.Append(&b, nil))
			if record, err := v.Record(l.Last()); err != nil || body(t, record) != text {
				t.Fatalf("no %s: record %d is not what was appended: %v", failing, l.Last(), err)
			}
		}
		v.Release()
		wantBodies(t, l, want)
	}
}

func TestTheWriteBufferDoesNotKeepRetiredFiles(t *testing.T) {
	t.Parallel()
	l := openDirect(t, Config{SegmentSize: minSegmentSize, WriteBuffer: 8 << 20})
	rotated(t, l, 3)
	awaitSealed(t, l, 2)
	first := l.list()[0]
	must(t, l.Retire(l.list()[1].base))
	if first.mapping.Acquire() {
		t.Error("a retired file is still mapped, so its disk space is not free")
	}
	rotated(t, l, 8)
	closeLog(t, l)
}
