package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
	"github.com/millrace-mq/millrace/segment"
)

// noise is text that no file system stores in less room.
func noise(size int) string {
	text := make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(text) //nolint:errcheck // never fails
	return string(text)
}

// Publishers are refused, consumers go on and make room, and with room all goes on: whether the blocks of a prepared
// segment are its own (ext4, XFS) or each write takes new ones (btrfs).
func TestLogOutlastsAFullDisk(t *testing.T) {
	kinds := []smalldisk.Kind{smalldisk.Ext4, smalldisk.XFS, smalldisk.Btrfs, smalldisk.Compressed, smalldisk.Blocks}
	smalldisk.EachOf(t, kinds, func(t *testing.T, disk *smalldisk.Disk) {
		cfg := Config{Dir: filepath.Join(disk.Folder, "log"), SegmentSize: 4 << 20, Disk: realDisk(), KeepFree: 16 << 20}
		l := openLog(t, cfg)
		await(t, "spares", func() bool { return sparesOf(l) == readySpares })
		large, want := noise(100_000), []string(nil)
		appendBodies(t, l, large, "small")
		want = append(want, large, "small")
		must(t, l.SyncTo(t.Context(), l.Last()))
		disk.Fill(0)
		refused, acks := 0, 0
		for refused < 3 {
			switch err := tryAppend(l, large); {
			case err == nil:
				want = append(want, large)
			case errors.Is(err, ErrFull) && !errors.Is(err, ErrStopped):
				refused++
			default:
				t.Fatal(err)
			}
		}
		for ; acks < 2000; acks++ { // as many as a few megabytes of them, each synced or not
			var b segment.Batch
			b.Vital = true
			body := fmt.Sprint("ack ", acks)
			addPublish(&b, body, 1)
			if err := l.Append(&b, nil); err != nil {
				t.Fatalf("vital batch %d: %v", acks, err)
			}
			want = append(want, body)
			if acks%100 == 0 {
				must(t, l.SyncTo(t.Context(), l.Last()))
				if err := tryAppend(l, large); !errors.Is(err, ErrFull) { // the reserve is not for publishers
					t.Fatalf("append beside vital ones: %v", err)
				}
			}
		}
		disk.Empty()
		for range 100 { // segments of them
			appendBodies(t, l, large)
			want = append(want, large)
		}
		if got := bodies(t, l); !slices.Equal(got, want) {
			t.Errorf("%d records, want %d", len(got), len(want))
		}
		closeLog(t, l)
		goOn(t, cfg.Dir, want)
		t.Logf("crash: 1 rounds, 0 cut points, %d faults, %d looked for, 0 lost", refused, len(want))
	})
}

// A log begins on a full disk with what the last run has left ready, and takes what is vital.
func TestLogStartsOnAFullDisk(t *testing.T) {
	smalldisk.Each(t, func(t *testing.T, disk *smalldisk.Disk) {
		cfg := Config{Dir: filepath.Join(disk.Folder, "log"), SegmentSize: 4 << 20, Disk: realDisk(), KeepFree: 16 << 20}
		l := openLog(t, cfg)
		await(t, "spares", func() bool { return sparesOf(l) == readySpares })
		want := []string{"before"}
		appendBodies(t, l, want...)
		disk.Fill(0)
		closeLog(t, l)
		l = openLog(t, cfg)
		for n := range 100 {
			var b segment.Batch
			b.Vital = true
			want = append(want, fmt.Sprint("ack ", n))
			addPublish(&b, want[n+1], 1)
			must(t, l.Append(&b, nil))
		}
		disk.Empty()
		closeLog(t, l)
		goOn(t, cfg.Dir, want)
		t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", len(want))
	})
}

// When vital batches have used up the last spare, a log begins on a full disk with what is kept for that, again and again:
// it takes what is vital, and all of it is there.
func TestLogStartsOnAFullDiskWithoutASpare(t *testing.T) {
	for _, end := range []string{"closed", "killed"} {
		t.Run(end, func(t *testing.T) {
			smalldisk.Each(t, func(t *testing.T, disk *smalldisk.Disk) {
				cfg := Config{Dir: filepath.Join(disk.Folder, "log"), SegmentSize: 4 << 20, Disk: realDisk(), KeepFree: 16 << 20}
				l := openLog(t, cfg)
				await(t, "spares", func() bool {
					_, err := os.Stat(l.file(startName(startFiles - 1)))
					return err == nil && sparesOf(l) == readySpares
				})
				disk.Fill(0)
				large, want := noise(100_000), []string(nil)
				for appendVital(t, l, large) == nil {
					want = append(want, large)
				}
				const starts = 4
				for start := range starts {
					if end == "killed" {
						l.fail(errors.New("killed"))
						l.Close() //nolint:errcheck // it returns that failure
					} else {
						closeLog(t, l)
					}
					disk.Fill(0)
					l = openLog(t, cfg)
					for n := range 100 {
						want = append(want, fmt.Sprint("ack ", start, n))
						if err := appendVital(t, l, want[len(want)-1]); err != nil {
							t.Fatalf("start %d: %v", start, err)
						}
					}
					if err := tryAppend(l, "publish"); !errors.Is(err, ErrFull) && disk.Name != smalldisk.Btrfs.Name { // btrfs may find some space
						t.Errorf("start %d: what is not vital: %v", start, err)
					} else if err == nil {
						want = append(want, "publish")
					}
				}
				disk.Empty()
				appendBodies(t, l, "room")
				closeLog(t, l)
				goOn(t, cfg.Dir, append(want, "room"))
				t.Logf("crash: %d rounds, 0 cut points, 1 faults, %d looked for, 0 lost", starts, len(want))
			})
		})
	}
}

func appendVital(t *testing.T, l *Log, body string) error {
	t.Helper()
	var b segment.Batch
	b.Vital = true
	addPublish(&b, body, 1)
	err := l.Append(&b, nil)
	if err != nil && !errors.Is(err, ErrFull) {
		t.Fatal(err)
	}
	return err
}

// A compaction frees far more than it writes, so it may run below the free-space limit. On a completely full disk
// it uses the reserve, which is refilled afterwards.
func TestRelocationMakesRoomOnAFullDisk(t *testing.T) {
	kinds := []smalldisk.Kind{smalldisk.Ext4, smalldisk.XFS, smalldisk.Btrfs, smalldisk.Compressed, smalldisk.Blocks}
	smalldisk.EachOf(t, kinds, func(t *testing.T, disk *smalldisk.Disk) {
		cfg := Config{Dir: filepath.Join(disk.Folder, "log"), SegmentSize: 1 << 20, Disk: realDisk(), KeepFree: 16 << 20}
		l := openLog(t, cfg)
		var want []string
		for n := 1; n <= 500; n++ {
			want = append(want, noise(10_000))
			appendBodies(t, l, want[n-1])
		}
		awaitSealed(t, l, 4)
		disk.Fill(0)
		last := l.Segments()[2].Last
		done := compactFiles(t, l, 0, 2, every(100))
		if done.Files != 3 || done.Survivors != int(last)/100 {
			t.Errorf("%+v, want %d survivors", done, last/100)
		}
		await(t, "the reserve", func() bool { return sparesOf(l) >= readyReserve })
		var b segment.Batch
		b.Vital = true
		addPublish(&b, "ack", 1)
		if err := l.Append(&b, nil); err != nil {
			t.Error(err)
		}
		want = append(survivors(want, last, 100), "ack")
		if got := bodies(t, l); !slices.Equal(got, want) {
			t.Errorf("%d records, want %d", len(got), len(want))
		}
		disk.Empty()
		closeLog(t, l)
		t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", len(want))
	})
}

// A partly written batch is ignored, also after a restart, whatever is written over it.
func TestHalfABatchOnAFullDiskCountsForNothing(t *testing.T) {
	t.Parallel()
	for _, cause := range []unix.Errno{unix.ENOSPC, unix.EDQUOT, unix.EAGAIN} {
		t.Run(cause.Error(), func(t *testing.T) {
			var f faulty
			l := openLog(t, Config{Dir: t.TempDir(), Disk: f.disk()})
			want := []string{"first"}
			appendBodies(t, l, want...)
			var many segment.Batch
			for i := range 20 {
				addPublish(&many, fmt.Sprint("in vain ", i), 1)
			}
			check := func() {
				t.Helper()
				goOn(t, clone(t, l.cfg.Dir), want) // after a crash
				if got := bodies(t, l); !slices.Equal(got, want) {
					t.Errorf("%q, want %q", got, want)
				}
			}
			for i := range 12 { // over all of the many
				fail(&f.write, error(cause))
				called := false
				if err := l.Append(&many, func(segment.LSN) { called = true }); !errors.Is(err, ErrFull) || !errors.Is(err, cause) || called {
					t.Fatalf("append: %v, applied %v", err, called)
				}
				check()
				f.write.Store(nil)
				body := fmt.Sprint("fits ", i)
				appendBodies(t, l, body)
				want = append(want, body)
				check()
			}
			must(t, l.SyncTo(t.Context(), l.Last()))
			closeLog(t, l)
			goOn(t, l.cfg.Dir, want)
			t.Logf("crash: 24 rounds, 0 cut points, 12 faults, %d looked for, 0 lost", len(want))
		})
	}
}

// A topology snapshot that is cut short by a full disk is finished before anything else is written, and no file is given up for it
// until then.
func TestCatalogueIsFinishedWhenAFullDiskHasRoom(t *testing.T) {
	t.Parallel()
	const parts = 3
	for room := range 1 + parts + 1 { // header, topology snapshot, batch
		left, disk := atomic.Int64{}, unsyncedDisk()
		left.Store(1 << 40)
		disk.WriteAt = func(file *os.File, p []byte, at int64) (int, error) {
			if at < testSegmentSize/2 && left.Add(-1) < 0 { // footers stand at the end
				return 0, unix.ENOSPC
			}
			return file.WriteAt(p, at)
		}
		var catalogue []*segment.Batch
		for i := range parts {
			catalogue = append(catalogue, &segment.Batch{})
			catalogue[i].Append(segment.KindTopologySnapshot, 0, 0, 7, []byte{byte(i)})
		}
		l := openLog(t, Config{Dir: t.TempDir(), Disk: disk, Catalogue: func() []*segment.Batch { return catalogue }})
		want, text := []string(nil), strings.Repeat("x", testSegmentSize/3)
		for len(want) < 2 {
			appendBodies(t, l, text)
			want = append(want, text)
		}
		left.Store(int64(room))
		for range 2 {
			if err := tryAppend(l, text); !errors.Is(err, ErrFull) {
				t.Fatalf("room for %d writes: %v", room, err)
			}
		}
		must(t, l.SyncTo(t.Context(), l.Last()))
		if room > 0 {
			awaitSealed(t, l, 1)
		}
		must(t, l.Retire(l.Last()+1))
		if whole := room > parts; l.First() == 1 == whole {
			t.Errorf("room for %d writes: the log begins with record %d", room, l.First())
		} else if whole {
			want = nil
		}
		goOn(t, clone(t, l.cfg.Dir), want)
		left.Store(1 << 40)
		appendBodies(t, l, text)
		if got := bodies(t, l); !slices.Equal(got, append(want, text)) {
			t.Errorf("room for %d writes: %d messages, want %d", room, len(got), len(want)+1)
		}
		v, newest := l.NewView(), l.Segments()[len(l.Segments())-1]
		for i := range parts {
			if r, err := v.Record(newest.Base + segment.LSN(i)); err != nil || r.Kind() != segment.KindTopologySnapshot || r.Payload()[0] != byte(i) {
				t.Errorf("room for %d writes: record %d of the catalogue is %v, %v", room, i, r, err)
			}
		}
		v.Release()
		closeLog(t, l)
	}
}
