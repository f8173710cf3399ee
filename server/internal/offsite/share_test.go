package offsite

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/dev/pacetest"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// node is the log of a cluster member.
type node struct {
	*wal.Log
	t     *testing.T
	heads *wal.Heads
}

// startNodes starts a leader and its follower. The caller runs in a bubble.
func startNodes(t *testing.T) (leader, follower node) {
	start := func(follows bool) node {
		var snapshot segment.Batch
		snapshot.Append(segment.KindTopologySnapshot, 0, 0, 0, []byte("topology"))
		heads := wal.LoadHeads(filepath.Join(t.TempDir(), "heads"))
		log, err := wal.Open(wal.Config{
			Dir: t.TempDir(), SegmentSize: 16 << 10, Follows: follows, Catalogue: func() []*segment.Batch { return []*segment.Batch{&snapshot} },
			Disk: wal.Disk{Datasync: func(*os.File) error { return nil }},
			Member: &wal.Member{
				Term: 2, Next: 2, Heads: heads, Appended: func(wal.Stored) {}, Failed: func(err error) { t.Error(err) },
				Committed: func() segment.LSN { return 1 << 40 }, Needed: func() segment.LSN { return 0 },
			},
		})
		must(t, err)
		t.Cleanup(func() { must(t, log.Close()) })
		must(t, log.Start())
		return node{log, t, heads}
	}
	return start(false), start(true)
}

// grow adds files to a leader's log and to its follower's.
func (n node) grow(files int, follower node) {
	for range files {
		var b segment.Batch
		body := make([]byte, 8<<10)
		rand.Read(body)
		b.Append(segment.KindConsumer, 0, 0, 0, body)
		must(n.t, n.Append(&b, nil))
	}
	for entries := n.Entries(follower.Last() + 1); follower.Last() < n.Last(); {
		e, err := entries.Next()
		must(n.t, errors.Join(err, follower.Adopt(e)))
	}
	time.Sleep(time.Second) // pause: in fake time, until the files are sealed
}

// compact merges the oldest files in groups of the given sizes.
func (n node) compact(groups ...int) {
	keep := func(segment.Record, []segment.QueueID) ([]segment.QueueID, bool) { return nil, true }
	for i, size := range groups {
		files := n.Segments()[i : i+size]
		_, err := n.Compact(n.t.Context(), files[0].Base, files[size-1].Last, keep, func() error { return nil })
		must(n.t, err)
	}
}

// rot damages a file without changing its modification time. A base that reads the file then has a new part.
func rot(t *testing.T, path string) {
	info, err := os.Stat(path)
	must(t, err)
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	_, err = file.WriteAt([]byte("rotten"), 6000)
	must(t, errors.Join(err, file.Close(), os.Chtimes(path, time.Time{}, info.ModTime())))
}

// baseOf uploads a node's log, and also returns the number of new parts.
func (b backup) baseOf(n node, heads *wal.Heads) (Base, int) {
	dir, before := b.t.TempDir(), b.count(partFolder)
	must(b.t, os.Mkdir(filepath.Join(dir, "log"), 0o750))
	_, err := n.CopyTo(b.t.Context(), filepath.Join(dir, "log"))
	must(b.t, err)
	base, err := b.UploadFiles(b.t.Context(), dir, heads)
	must(b.t, errors.Join(err, b.PutBase(b.t.Context(), base)))
	return base, b.count(partFolder) - before
}

func (b backup) wantSound(base Base) {
	b.t.Helper()
	dir := b.t.TempDir()
	must(b.t, b.Download(b.t.Context(), base, dir, nil))
	if base.Mixed {
		must(b.t, wal.Restamp(b.t.Context(), filepath.Join(dir, "log")))
	}
	if report, err := wal.Verify(filepath.Join(dir, "log")); err != nil || report.Err() != nil || report.First != 1 || report.Last != base.Last {
		b.t.Errorf("the base has records %d to %d of %d: %v", report.First, report.Last, base.Last, errors.Join(err, report.Err()))
	}
}

func TestNextBaseReadsOnlyNewFiles(t *testing.T) {
	for _, files := range []int{10, 100} {
		for _, leaderChanges := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				b := newBackup(t, "")
				leader, follower := startNodes(t)
				leader.grow(files, follower)
				leader.compact(2, 4)
				follower.compact(3, 1, 2)
				var before, after *wal.Heads
				next := leader
				if leaderChanges {
					next, before, after = follower, leader.heads, follower.heads
				}
				b.baseOf(leader, before)
				for _, f := range slices.DeleteFunc(next.Segments(), func(f wal.SegmentInfo) bool { return !f.Sealed }) {
					rot(t, f.Path)
				}
				leader.grow(2, follower)
				base, added := b.baseOf(next, after)
				if added != 3 || base.Mixed != leaderChanges {
					t.Errorf("%d files, change of leader %v: %d new parts, mixed %v", files, leaderChanges, added, base.Mixed)
				}
				b.wantSound(base)
			})
		}
	}
}

func TestBaseSharesOnlyFilesThatARestoreCanUse(t *testing.T) {
	for name, want := range map[string]int{"damaged": 3, "lost part": 3, "new key": 6} {
		synctest.Test(t, func(t *testing.T) {
			b := newBackup(t, "")
			leader, follower := startNodes(t)
			leader.grow(5, follower)
			if name == "damaged" {
				rot(t, leader.Segments()[1].Path)
			}
			base, _ := b.baseOf(leader, leader.heads)
			switch name {
			case "lost part":
				must(t, os.Remove(filepath.Join(b.root, b.partName(base.Files[1].Parts[0]))))
			case "new key":
				b.catalog.keys = keysOf(t, newerKey, oldKey)
			}
			leader.grow(1, follower)
			base, added := b.baseOf(follower, follower.heads)
			if added != want {
				t.Errorf("%s: %d new parts, want %d", name, added, want)
			}
			b.wantSound(base)
		})
	}
}

// distant is a bucket whose puts take time.
type distant struct {
	bucket.Bucket
	delay time.Duration

	mu            sync.Mutex
	running, most int
}

func (d *distant) add(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running += n
	d.most = max(d.most, d.running)
}

func (d *distant) Put(ctx context.Context, name string, data []byte) error {
	d.add(1)
	defer d.add(-1)
	time.Sleep(d.delay) // pause: in fake time
	return d.Bucket.Put(ctx, name, data)
}

func TestPartsArePutTogetherUnlessTheLinkIsSlow(t *testing.T) {
	for delay, want := range map[time.Duration]int{100 * time.Millisecond: partsAtOnce, 5 * time.Second: 1} {
		synctest.Test(t, func(t *testing.T) {
			b := newBackup(t, "")
			far := &distant{Bucket: b.catalog.bucket, delay: delay}
			b.catalog.bucket = far
			leader, follower := startNodes(t)
			leader.grow(20, follower)
			base, _ := b.baseOf(leader, nil)
			if far.most != want {
				t.Errorf("at %v per put, %d ran at once; want %d", delay, far.most, want)
			}
			b.wantSound(base)
		})
	}
}

func TestBaseIsReadInSmallSteps(t *testing.T) {
	const size = 2 << 20
	b := newBackup(t, "")
	pacetest.WantSteps(t, t.TempDir(), size, func() { b.upload(1, make([]byte, size)) })
}
