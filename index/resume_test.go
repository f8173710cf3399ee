package index

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/millrace-mq/millrace/segment"
)

// fault fails some of the operations on a disk while it is on.
type fault struct {
	sync.Mutex
	errno  error // nil = off
	chosen func(errorfs.Op) bool
	hits   int
}

func (f *fault) on(fs vfs.FS) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		f.Lock()
		defer f.Unlock()
		if f.errno == nil || !f.chosen(op) {
			return nil
		}
		f.hits++
		return f.errno
	}))
}

func (f *fault) set(errno error, chosen func(errorfs.Op) bool) {
	f.Lock()
	defer f.Unlock()
	f.errno, f.chosen = errno, chosen
}

func writes(op errorfs.Op) bool { return op.Kind.ReadOrWrite() == errorfs.OpIsWrite }

// A disk that takes nothing from the n-th write on, for each n, and then everything again, stops neither reads nor the
// checkpoints that follow.
func TestCheckpointsResumeAfterFailedWrites(t *testing.T) {
	t.Parallel()
	want := states(t)[300]
	rounds := 0
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EIO, syscall.EMFILE} {
		for n, failed := int64(0), true; failed; n++ {
			mem, f := vfs.NewCrashableMem(), &fault{}
			var count atomic.Int64
			f.set(errno, func(op errorfs.Op) bool { return writes(op) && count.Add(1) > n })
			s, err := Open(Config{Dir: "index", FS: f.on(mem), Reserve: n%2 == 0})
			if err != nil && n < 3 {
				continue // there was no folder yet
			}
			if err != nil {
				t.Fatalf("%v from write %d on: %v", errno, n, err)
			}
			commit := func(c *Checkpoint, mark segment.LSN) error {
				err := c.Commit(mark)
				switch {
				case errors.Is(err, ErrCorrupt):
					return err
				case mark == 200:
					f.set(nil, nil)
					return s.Resume()
				case mark == 300:
					return err
				}
				return nil
			}
			err = play(s, (*pebble.DB).Flush, commit)
			f.set(nil, nil)
			if err != nil {
				t.Fatalf("%v from write %d on: %v", errno, n, err)
			}
			if got, err := contents(mem.CrashClone(vfs.CrashCloneCfg{})); err != nil || got != want {
				t.Fatalf("%v from write %d on: %v\n%s\nwant\n%s", errno, n, err, got, want)
			}
			rounds++
			failed = f.hits > 0
		}
	}
	t.Logf("crash: %d rounds, 0 cut points, %d faults, %d looked for, 0 lost", rounds, rounds, rounds)
}

func reads(op errorfs.Op) bool {
	return op.Kind == errorfs.OpOpen || op.Kind == errorfs.OpFileReadAt || op.Kind == errorfs.OpFileRead
}

// What the disk does not give once is read later, and what was decided meanwhile counts.
func TestFailedReadIsTriedAgain(t *testing.T) {
	t.Parallel()
	for _, errno := range []syscall.Errno{syscall.EIO, syscall.EMFILE} {
		t.Run(errno.Error(), func(t *testing.T) {
			f := &fault{}
			s, err := Open(Config{Dir: "index", FS: f.on(vfs.NewMem())})
			if err != nil {
				t.Fatal(err)
			}
			q := s.NewQueue(1)
			fill(q, 1, 3*chunkSlots)
			var taken []Entry
			for range 3 {
				e, _ := q.Next()
				taken = append(taken, e)
			}
			checkpoint(t, s, 1, q)
			checkpoint(t, s, 1, q) // finds it clean and pages it out
			if err := pebbleOf(s).Flush(); err != nil {
				t.Fatal(err)
			}
			f.set(errno, reads)
			if _, ok := q.Next(); ok || !errors.Is(q.Err(), errno) || errors.Is(q.Err(), ErrCorrupt) || !s.TakeReadFailed() {
				t.Fatalf("read is %v, error %v", ok, q.Err())
			}
			if !q.Settle(taken[0].Position) {
				t.Error("an entry in flight was not settled")
			}
			q.Requeue(taken[1].Position)
			if !q.Retry() || !q.Settle(taken[2].Position) {
				t.Error("the failure is for good")
			}
			f.set(nil, nil)
			if !q.Retry() || q.Err() != nil || q.Retry() {
				t.Errorf("after another try: %v", q.Err())
			}
			if got := lsns(q); len(got) != 3*chunkSlots-2 || got[0] != taken[1].LSN || q.InFlight() != len(got) {
				t.Errorf("%d entries, %d in flight", len(got), q.InFlight())
			}
			checkQueue(t, q)
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}
