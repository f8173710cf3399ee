package index

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// A compaction that cannot read its input is tried again, ever less often, and the log has one line of it. It goes on when
// the disk does.
func TestFailedCompactionsPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		f, tries := &fault{}, atomic.Int64{}
		s, err := Open(Config{Dir: "index", FS: f.on(vfs.NewMem()), Logger: slog.New(slog.NewTextHandler(&out, nil))})
		if err != nil {
			t.Fatal(err)
		}
		f.set(syscall.EIO, func(op errorfs.Op) bool {
			fails := op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, tableSuffix)
			if fails {
				tries.Add(1)
			}
			return fails
		})
		q, marks := s.NewQueue(1), 0
		store := func(checkpoints int) {
			t.Helper()
			for range checkpoints {
				fill(q, marks*chunkSlots+1, chunkSlots)
				marks++
				checkpoint(t, s, 1, q)
				if err := pebbleOf(s).Flush(); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
		}
		store(100)
		if n := tries.Load(); n < 5 || n > 100 {
			t.Errorf("%d reads failed during a hundred checkpoints", n)
		}
		if lines := strings.Count(out.String(), "level=WARN") + strings.Count(out.String(), "level=ERROR"); lines != 1 {
			t.Errorf("%d lines:\n%s", lines, out.String())
		}
		if err := s.Damage(); !errors.Is(err, ErrCorrupt) {
			t.Errorf("a view that cannot be read for good: %v", err)
		}
		f.set(nil, nil)
		store(maxPause + 1)
		if n := pebbleOf(s).Metrics().Levels[0].TablesCount; n > maxPause {
			t.Errorf("%d tables were not compacted when the disk gave them", n)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}

// A view opens on a disk that takes nothing, also when Pebble flushes its log then and a compaction is due after that.
func TestViewThatIsDueForCompactionOpensOnAFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for flushed := range 8 {
			mem, f := vfs.NewCrashableMem(), &fault{}
			s, err := Open(Config{Dir: "index", FS: mem})
			if err != nil {
				t.Fatal(err)
			}
			q := s.NewQueue(1)
			for i := range flushed + 1 {
				fill(q, i*chunkSlots+1, chunkSlots)
				checkpoint(t, s, 1, q)
				if i == flushed {
					break // stays in Pebble's log
				}
				if err := pebbleOf(s).Flush(); err != nil {
					t.Fatal(err)
				}
			}
			crashed := mem.CrashClone(vfs.CrashCloneCfg{})
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			f.set(syscall.ENOSPC, func(op errorfs.Op) bool { // the folder and its lock are there
				return writes(op) && op.Kind != errorfs.OpMkdirAll && op.Kind != errorfs.OpLock
			})
			if s, err = Open(Config{Dir: "index", FS: f.on(crashed)}); err != nil {
				t.Fatalf("after %d flushes: %v", flushed, err)
			}
			if q, err = s.LoadQueue(1); err != nil || q.Ready() != (flushed+1)*chunkSlots {
				t.Errorf("after %d flushes: %v, %d entries", flushed, err, q.Ready())
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		}
	})
}
