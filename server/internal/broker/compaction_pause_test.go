package broker_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// Relocations that fail are tried again after pauses, however many files are filled meanwhile, and one line tells of them.
func TestFailedRelocationsPause(t *testing.T) {
	t.Parallel()
	var tries atomic.Int64
	told := make(coretest.LogLines, 1000)
	f := coretest.OpenWith(t, broker.Config{
		SegmentSize: 64 << 10, CheckpointEvery: 10 * time.Millisecond, Logger: slog.New(slog.NewTextHandler(told, nil)),
		Disk: wal.Disk{WriteAt: func(file *os.File, p []byte, at int64) (int, error) {
			if strings.HasSuffix(file.Name(), ".old.tmp") {
				if strings.HasPrefix(filepath.Base(file.Name()), "00000000000000000001-") { // a pass may try several groups
					tries.Add(1)
				}
				return 0, unix.EIO
			}
			return file.WriteAt(p, at)
		}},
	})
	c := f.Client()
	c.Send(c.Durable("slow"), "kept")
	began := time.Now()
	for tries.Load() < 2 {
		f.Traffic(300)
	}
	if took := time.Since(began); took < time.Second {
		t.Errorf("the second try came after %v", took)
	}
	lines := 0
	for len(told) > 0 {
		if line := <-told; strings.Contains(line, "compaction of log files failed") {
			lines++
		}
	}
	if lines != 1 {
		t.Errorf("%d lines", lines)
	}
}
