package index

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestReopenPassesOnOnlyTheLastCheckpoint(t *testing.T) {
	t.Parallel()
	f := &fault{}
	old, err := Open(Config{Dir: "index", FS: f.on(vfs.NewMem())})
	if err != nil {
		t.Fatal(err)
	}
	q, stored := old.NewQueue(1), old.Checkpoint()
	fill(q, 1, 10)
	stored.Queue(q)
	if err := stored.Commit(10); err != nil {
		t.Fatal(err)
	}
	q.Push(Item{LSN: 100})
	late := old.Checkpoint()
	late.Queue(q)

	s := old.Reopen()
	if s == nil {
		t.Fatal("a sound index is not passed on")
	}
	defer s.Close()
	if err := late.Commit(100); !errors.Is(err, ErrClosed) {
		t.Errorf("checkpoint of the old store: %v", err)
	}
	if q, err = s.LoadQueue(1); err != nil {
		t.Fatal(err)
	}
	if q.live != 10 || s.Mark() != 10 {
		t.Errorf("%d entries up to record %d, want 10 up to 10", q.live, s.Mark())
	}

	f.set(syscall.EIO, writes)
	if err := s.Checkpoint().Commit(11); err == nil || s.Reopen() != nil {
		t.Errorf("the index is passed on after a failed write: %v", err)
	}
}
