package index

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
	"github.com/millrace-mq/millrace/segment"
)

// busy is a queue of which half of what comes is settled, so that checkpoints have much to store.
type busy struct {
	*testing.T
	store *Store
	queue *Queue
	next  segment.LSN
}

func (b *busy) open(dir string) {
	b.Helper()
	store, err := Open(Config{Dir: dir, Reserve: true})
	if err != nil {
		b.Fatal(err)
	}
	b.store = store
	if b.queue == nil {
		b.queue = store.NewQueue(1)
	} else if b.queue, err = store.LoadQueue(1); err != nil {
		b.Fatal(err)
	}
}

// checkpoint stores some more, and flushes: that takes a table, a log and an edit of the manifest.
func (b *busy) checkpoint() error {
	for range 4 * chunkSlots {
		b.next++
		p := b.queue.Push(Item{LSN: b.next, Size: uint32(b.next * 7919 % 100_003)})
		if b.next%2 == 0 {
			b.queue.Settle(p)
		}
	}
	c := b.store.Checkpoint()
	c.Queue(b.queue)
	if err := c.Commit(b.next); err != nil {
		return err
	}
	return pebbleOf(b.store).Flush()
}

// readable checks that everything that was ever pushed and not settled is there.
func (b *busy) readable(when string) {
	b.Helper()
	for _, err := range b.queue.Check() {
		b.Errorf("%s: %v", when, err)
	}
	if want := int(b.next+1) / 2; b.queue.Ready() != want {
		b.Errorf("%s: %d entries, want %d", when, b.queue.Ready(), want)
	}
}

// On a disk without a free block the view is read, opened and written to from its reserve; when that is used up it is
// still read, and it goes on when there is room.
func TestViewOutlastsAFullDisk(t *testing.T) {
	kinds := []smalldisk.Kind{smalldisk.Ext4, smalldisk.XFS, smalldisk.Btrfs, smalldisk.Ext4.Sized(24)}
	smalldisk.EachOf(t, kinds, func(t *testing.T, disk *smalldisk.Disk) {
		dir := filepath.Join(disk.Folder, "index")
		b := &busy{T: t}
		b.open(dir)
		if err := b.checkpoint(); err != nil {
			t.Fatal(err)
		}
		disk.Fill(0)
		b.readable("full")
		if err := b.checkpoint(); err != nil {
			t.Errorf("first checkpoint on a full disk: %v", err)
		}
		b.readable("stored from the reserve")
		if err := b.store.Close(); err != nil {
			t.Errorf("close on a full disk: %v", err)
		}
		disk.Fill(0)
		b.open(dir)
		b.readable("opened on a full disk")
		stored := 0
		for ; stored < 100 && b.checkpoint() == nil; stored++ {
			disk.Fill(0)
		}
		b.readable("reserve used up")
		if err := b.store.Resume(); stored == 0 || stored == 100 || err == nil || errors.Is(err, ErrCorrupt) {
			t.Errorf("%d checkpoints on a full disk, then %v", stored, err)
		}
		b.readable("after a try to go on")

		disk.Empty()
		for begin := time.Now(); ; {
			err := b.store.Resume()
			if err == nil {
				break
			}
			if time.Since(begin) > time.Minute { // btrfs gives room back a little later
				t.Fatalf("with room again: %v", err)
			}
		}
		for range 3 {
			if err := b.checkpoint(); err != nil {
				t.Fatal(err)
			}
		}
		for name, whole := range b.store.reserve.mu.spares {
			if !whole {
				t.Errorf("%s was not reserved again", name)
			}
		}
		if err := b.store.Close(); err != nil {
			t.Error(err)
		}
		b.open(dir)
		b.readable("opened with room again")
		if err := b.store.Close(); err != nil {
			t.Error(err)
		}
		t.Logf("crash: 1 rounds, 0 cut points, %d faults, %d looked for, 0 lost", 1, b.next)
	})
}
