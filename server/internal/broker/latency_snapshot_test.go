package broker_test

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// Thousands of queues exist, and some come and go all the time. No topology snapshot may be written with the append lock held, and each
// must be complete.
func TestTopologySnapshotOfManyQueuesDoesNotBlockAppends(t *testing.T) {
	var longest atomic.Int64 // the longest write with the append lock held
	disk := wal.Disk{WriteAt: func(file *os.File, p []byte, at int64) (int, error) {
		callers := make([]uintptr, 20)
		frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers)])
		for frame, more := frames.Next(); more; frame, more = frames.Next() {
			if strings.Contains(frame.Function, "/wal.") && strings.HasSuffix(frame.Function, "Locked") {
				longest.Store(max(longest.Load(), int64(len(p))))
				break
			}
		}
		return file.WriteAt(p, at)
	}}
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 1 << 20, Sync: wal.SyncOS, Disk: disk})
	idle(f, 4000)
	c := f.Client()
	longest.Store(0)
	for i := 0; len(f.Broker.Log().Segments())-f.Continuing() < 3; i++ {
		c.Durable(fmt.Sprint("new-", i))
		c.DiscardQueue(fmt.Sprint("millrace-bench.idle.", i))
		f.Traffic(100)
	}
	if longest.Load() > 256<<10 { // allows for the latest changes; a whole snapshot is twice as long
		t.Errorf("%d bytes written at once with the append lock held", longest.Load())
	}
	want := f.DeclaredEntries()
	f.Crash(coretest.LoseIndex)
	if got := f.DeclaredEntries(); !slices.Equal(got, want) {
		t.Errorf("the topology differs after a start without the index: %d entries, %d before", len(got), len(want))
	}
}
