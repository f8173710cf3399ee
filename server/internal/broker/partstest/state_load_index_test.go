package partstest_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// It counts the allocations of the process, so it must not run in parallel.
func TestStartAllocatesLittleForEachBoundQueue(t *testing.T) {
	const queues, most = 2500, 30 // enough for the load to reuse its batches
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 4 << 20})
	restart := func() uint64 {
		f.Checkpoint()
		f.Stop()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f.Start()
		runtime.ReadMemStats(&after)
		return after.Mallocs - before.Mallocs
	}
	empty := restart()
	c := f.Client()
	for i := range queues {
		name := c.Durable(fmt.Sprint("device-", i))
		f.Succeeds(c.BindQueue("amq.topic", name, "to."+name, amqp.Table{"options": amqp.Table{"qos": int32(i % 3)}}))
	}
	want := f.DeclaredEntries()
	each := (restart() - empty) / queues
	t.Logf("%d allocations for each queue and its binding", each)
	if each > most {
		t.Errorf("%d allocations for each queue and its binding, want at most %d", each, most)
	}
	if got := f.DeclaredEntries(); !slices.Equal(got, want) {
		t.Errorf("the topology differs after the start: %d entries, want %d", len(got), len(want))
	}
}
