package broker_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// The clock stands still, so any amount is published fast enough for direct writes.
func TestABacklogBypassesThePageCache(t *testing.T) {
	t.Parallel()
	var direct int64
	synctest.Test(t, func(t *testing.T) {
		f := coretest.OpenWith(t, coretest.WithoutSyncs(broker.Config{SegmentSize: 8 << 20, Direct: wal.DirectAuto}))
		c := f.Client()
		c.Durable("q")
		for range 30 {
			c.Send("q", strings.Repeat("x", 1<<20))
			synctest.Wait()
		}
		direct = f.Broker.Log().Stats().Direct
	})
	if direct == 0 && directWritesWork(t) {
		t.Error("the log uses the page cache for a backlog")
	}
}

func directWritesWork(t *testing.T) bool {
	f := coretest.OpenWith(t, broker.Config{Direct: wal.DirectAlways})
	c := f.Client()
	c.SendConfirmed(c.Durable("q"), "m")
	return f.Broker.Log().Stats().Direct > 0
}

func TestLightPublisherLimitsReadsFromASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := coretest.OpenWith(t, coretest.WithoutSyncs(broker.Config{}))
		c, disk := f.Client(), pace.On(f.Config.Data)
		c.Durable("q")
		time.Sleep(time.Hour) // pause: fake time, beyond what other tests have told the disk
		for range 3 {
			disk.Read(1, func() { time.Sleep(time.Second) }) // pause: fake time
		}
		if limit, _ := disk.ReadLimit(); limit != pace.MaxReads {
			t.Errorf("%d reads at once without a publisher", limit)
		}
		for range 15 {
			c.SendConfirmed("q", "m")
			time.Sleep(100 * time.Millisecond) // pause: fake time
		}
		if limit, _ := disk.ReadLimit(); limit > 16 {
			t.Errorf("%d reads at once beside a light publisher", limit)
		}
		for range 100 { // the disk is fast again for other tests
			disk.Read(1, func() {})
		}
	})
}
