package wal

import (
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

func TestZerosAreWrittenAheadOfSmallSyncsOnly(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3001, 100_000, 200_000} {
		var ahead atomic.Int64
		cfg := Config{Dir: t.TempDir(), SegmentSize: 1 << 20, Disk: unsyncedDisk()}
		cfg.Disk.Allocate = func(file *os.File, size int64, _ func(int64) error) error { return file.Truncate(size) }
		cfg.Disk.WriteAt = func(file *os.File, p []byte, at int64) (int, error) {
			if allZeros(p) {
				ahead.Add(int64(len(p)))
			}
			return file.WriteAt(p, at)
		}
		l := openLog(t, cfg)
		want := slices.Repeat([]string{strings.Repeat("x", size)}, 3<<20/size)
		for _, body := range want {
			must(t, l.SyncTo(t.Context(), appendBodies(t, l, body)))
		}
		if got := ahead.Load(); (got > 1<<20) != (size < smallSync) || got > 4<<20 {
			t.Errorf("%d zeros for 3 MiB in syncs of %d bytes", got, size)
		}
		if !slices.Equal(bodies(t, l), want) {
			t.Error("messages were overwritten")
		}
		closeLog(t, l)
	}
}
