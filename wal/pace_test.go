package wal

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/pacetest"
	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/segment"
)

// noisyLog returns a quiet log whose first files are sealed, and full of bodies that do not compress.
func noisyLog(t *testing.T, cfg Config, sealed int) *Log {
	cfg.Dir, cfg.SegmentSize = t.TempDir(), 2<<20
	l := openLog(t, cfg)
	for body := make([]byte, 32<<10); len(l.list()) <= sealed; {
		rand.Read(body)
		var b segment.Batch
		addPublish(&b, string(body), 1)
		must(t, l.Append(&b, nil))
		must(t, l.SyncTo(t.Context(), l.Last()))
	}
	awaitSealed(t, l, sealed)
	await(t, "spares", func() bool { return sparesOf(l) == readySpares })
	return l
}

func TestBackgroundWorkTakesSmallSteps(t *testing.T) {
	l := noisyLog(t, Config{RelocationPace: pace.DefaultLeast}, 2)
	first, second := l.Segments()[0], l.Segments()[1]
	compact := func(file SegmentInfo, complete bool) error {
		_, err := l.RunCompaction(t.Context(), Compaction{
			From: file.Base, To: file.Last, Filter: every(1), Ready: func() error { return nil }, complete: complete,
		})
		return err
	}
	scratch, err := os.Create(filepath.Join(t.TempDir(), "scratch"))
	must(t, err)
	defer scratch.Close()
	for _, c := range []struct {
		name  string
		bytes int64
		work  func() error
	}{
		{"scrubbing", first.End, func() error { _, err := l.Scrub(ScrubPosition{}, first.Size); return err }},
		{"reading for a filter", first.End, func() error { return ReadSealed(first, func(segment.Record, int64) error { return nil }) }},
		{"copying", 2 * first.End, func() error {
			return part{path: first.Path, size: first.End}.copyBytes(t.Context(), filepath.Join(t.TempDir(), "copy"), (*os.File).Sync)
		}},
		{"writing a footer", 1 << 20, func() error { return l.sealer.write(scratch, make([]byte, 1<<20), 0) }},
		{"writing a topology snapshot", 1 << 20, func() error {
			return l.snapshots.writePrepared(&spare{file: scratch}, foresighted(64, nil).Catalogue()[0])
		}},
		{"compacting", 2 * first.End, func() error { return compact(first, false) }},
		{"optional compacting", 2 * second.End, func() error { return compact(second, true) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			pacetest.WantSteps(t, l.cfg.Dir, c.bytes, func() { must(t, c.work()) })
		})
	}
}

func TestSparesAreFilledInSmallSteps(t *testing.T) {
	const size = 1 << 20
	cfg := Config{Dir: t.TempDir(), SegmentSize: size, Disk: Disk{Allocate: fill}}
	pacetest.WantSteps(t, cfg.Dir, readySpares*size, func() {
		l := openLog(t, cfg)
		await(t, "spares", func() bool { return sparesOf(l) == readySpares })
	})
}

func TestRetiredFilesAreDeletedOneInAStep(t *testing.T) {
	l := openLog(t, Config{Dir: t.TempDir()})
	const files = 12
	rotated(t, l, files+1)
	must(t, l.SyncTo(t.Context(), l.Last()))
	awaitSealed(t, l, files)
	steps, _ := pacetest.Count(l.cfg.Dir, func() { must(t, l.Retire(l.Last())) })
	if least := int64(files - maxSpares - 1); steps < least {
		t.Errorf("%d files were deleted in %d steps", least+1, steps)
	}
	if left, _ := filepath.Glob(filepath.Join(l.cfg.Dir, "spare-*")); len(left) > maxSpares+1 { // one may be in the making
		t.Errorf("left behind: %v", left)
	}
}

func TestStartDeletesSurplusSpares(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for i := range uint64(30) {
		must(t, os.WriteFile(filepath.Join(dir, spareName(i)), make([]byte, testSegmentSize), 0o600))
	}
	closeLog(t, openLog(t, Config{Dir: dir}))
	if left, _ := filepath.Glob(filepath.Join(dir, "spare-*")); len(left) > maxSpares+gentleSpares {
		t.Errorf("%d spares are left", len(left))
	}
}

// The disk needs 2 ms for a step of the compaction. Meanwhile a client syncs as many bytes, if there is one.
func TestCompactionYieldsToClientsUnlessItMustKeepUp(t *testing.T) {
	for _, c := range []struct {
		name                     string
		synced                   int64 // -1 = no client
		urgent, complete, yields bool
	}{
		{name: "alone", synced: -1, complete: true},
		{name: "beside a light publisher", yields: true},
		{name: "urgent", urgent: true},
		{name: "beside a busy log", synced: 2 * pacetest.Step},
		{name: "regrouping, beside a busy log", synced: 2 * pacetest.Step, complete: true, yields: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &Log{cfg: Config{RelocationPace: pace.DefaultLeast}, Sharing: Sharing{device: new(pace.Disk)}}
				job, began := Compaction{Urgent: c.urgent, complete: c.complete}.newJob(l), time.Now()
				steps := 0
				for ; time.Since(began) < time.Second; steps++ {
					time.Sleep(2 * time.Millisecond) // pause: fake time
					if c.synced >= 0 {
						l.Sharing.device.BeginSync()
						l.Sharing.device.EndSync(c.synced)
					}
					job.End(pacetest.Step)
				}
				if yields := steps <= 125; yields != c.yields || !yields && steps != 500 {
					t.Errorf("%d steps of 500", steps)
				}
			})
		})
	}
}

func TestOnlyLargeSlowSyncsCountAsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		disk := unsyncedDisk()
		disk.Datasync = func(*os.File) error { time.Sleep(time.Duration(delay.Load())); return nil }
		l := openLog(t, Config{Dir: t.TempDir(), SegmentSize: 4 << 20, Disk: disk})
		for _, c := range []struct {
			bytes      int
			took, want time.Duration
		}{{1000, time.Second, 0}, {1 << 20, time.Millisecond, 0}, {1 << 20, time.Second, time.Second}} {
			synctest.Wait()
			delay.Store(int64(c.took))
			appendSized(t, l, 1, c.bytes)
			must(t, l.SyncTo(t.Context(), l.Last()))
			if got := l.Sharing.SlowSyncTime(); got != c.want {
				t.Errorf("after a sync of %d bytes in %v: %v", c.bytes, c.took, got)
			}
		}
		delay.Store(0)
	})
}

func TestSyncsAndColdReadsMakeBackgroundWorkYield(t *testing.T) {
	l, wanted := coldLog(t)
	for name, client := range map[string]func(){
		"sync": func() { appendSized(t, l, 1, 10); must(t, l.SyncTo(t.Context(), l.Last())) },
		"read": func() { readInTurn(t, l, wanted[:1]) },
	} {
		disk := ownDevice(t, l)
		await(t, "small steps after a client's "+name, func() bool {
			client()
			return disk.NewJob().StepSize() == pacetest.Step
		})
	}
}

// ownDevice lets a quiet log forget the disk that it shares with other tests.
func ownDevice(t *testing.T, l *Log) *pace.Disk {
	must(t, l.SyncTo(t.Context(), l.Last()))
	await(t, "spares", func() bool { return sparesOf(l) == readySpares })
	l.Sharing.device = new(pace.Disk)
	for _, s := range l.list() {
		s.onDevice.Store(l.Sharing.device)
	}
	return l.Sharing.device
}

func TestReadersKeepASlowDisksQueueShortForALightPublisher(t *testing.T) {
	const batch = 8
	for name, read := range map[string]func(*testing.T, *View, []segment.LSN){
		"prefetch": func(t *testing.T, v *View, wanted []segment.LSN) {
			v.Prefetch(slices.Values(wanted))
			if len(v.prefetched) > batch || v.FetchesAhead() {
				t.Errorf("%d records are read at once; more follow: %v", len(v.prefetched), v.FetchesAhead())
			}
		},
		"read-ahead": func(t *testing.T, v *View, wanted []segment.LSN) {
			v.ReadAhead(wanted)
			for _, lsn := range wanted[3*batch : 6*batch] { // neighbours share pages
				if s, at, end := v.locate(lsn); s.pages(at, end).cached() {
					t.Errorf("record %d was read too", lsn)
				}
			}
		},
		"in order": func(t *testing.T, v *View, _ []segment.LSN) {
			s, err := v.at(1)
			must(t, err)
			const read = 2 << 20
			s.warm(0, read-1)
			if ahead := cachedPages(t, s)*os.Getpagesize() - read; ahead > pacetest.Step || s.wasFarAhead.Load() {
				t.Errorf("%d bytes were read ahead; far ahead: %v", ahead, s.wasFarAhead.Load())
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			l, wanted := coldLog(t)
			disk, v := ownDevice(t, l), l.NewView()
			defer v.Release()
			synctest.Test(t, func(t *testing.T) {
				for range 3 {
					disk.Read(1, func() { time.Sleep(time.Second) })
				}
				l.Sharing.FavourSyncs()
				read(t, v, wanted)
			})
		})
	}
}
