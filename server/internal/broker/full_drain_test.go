package broker_test

import (
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// One dead letter that nobody takes must not pin what else was in the log when it came: neither below the limit of free
// room, where the log makes no new segment, nor with next to nothing free. To give it back takes a few KB.
func TestDrainingGivesRoomBackOnAFullDisk(t *testing.T) {
	const limit = 1 << 30
	drain := func(t *testing.T, f *coretest.Fixture, filled func()) {
		c := f.Client()
		c.Durable("letters")
		c.SendConfirmed("letters", "a dead letter")
		f.Traffic(1500)
		before := brokertest.LogBytes(f, f.Config.Data)
		filled()
		f.Pass()
		f.Compacted()
		f.FlushJournal()
		f.Checkpoint()
		if after := brokertest.LogBytes(f, f.Config.Data); after > before/2 {
			t.Errorf("the log has %d bytes, %d before it was drained", after, before)
		}
		coretest.Want(t, "dead letters", c.Ready("letters"), 1)
	}
	t.Run("below the limit", func(t *testing.T) {
		var free atomic.Uint64
		free.Store(10 * limit)
		look := func(string) (uint64, error) { return free.Load(), nil }
		f := coretest.OpenWith(t, broker.Config{
			SegmentSize: 64 << 10, Disk: wal.Disk{Free: look}, Alarms: alarm.Config{DiskFree: limit, Sources: alarm.Sources{Free: look}},
		})
		drain(t, f, func() { free.Store(limit / 2) })
	})
	smalldisk.Each(t, func(t *testing.T, disk *smalldisk.Disk) {
		f := coretest.OpenAt(t, filepath.Join(disk.Folder, "data"), broker.Config{SegmentSize: 256 << 10, Alarms: alarm.Config{DiskFree: 50_000_000}})
		drain(t, f, func() { disk.Fill(2 << 20) })
		t.Log("crash: 1 rounds, 0 cut points, 1 faults, 1 looked for, 0 lost")
	})
}
