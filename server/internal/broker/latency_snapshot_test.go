package broker_test

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// Beside thousands of queues segments begin with a topology snapshot of them now and then, and queues come and go all the time. None
// of these topology snapshots is written with the append lock held, and each tells all.
func TestTopologySnapshotOfManyQueuesHoldsNobodyUp(t *testing.T) {
	var longest atomic.Int64 // write with the append lock held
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
	if longest.Load() > 256<<10 { // what has changed since; the whole is twice as long
		t.Errorf("%d bytes written at once with the append lock held", longest.Load())
	}
	want := f.TopologyEntries()
	f.Crash(coretest.LoseIndex)
	if got := f.TopologyEntries(); len(got) != len(want) {
		t.Errorf("%d entries after a start without the index, %d before", len(got), len(want))
	}
}
