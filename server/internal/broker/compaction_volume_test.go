package broker_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// atTwoSizes runs a test with a number of bytes, and with four times as many. The smaller number fills 32 segments.
func atTwoSizes(t *testing.T, bytes int64, test func(f *coldFixture, c *coretest.Client, bytes int64)) {
	cfg := coretest.WithoutSyncs(broker.Config{SegmentSize: bytes / 32})
	for _, bytes := range []int64{bytes, 4 * bytes} {
		t.Run(fmt.Sprint(bytes), func(t *testing.T) {
			withColdFiles(t, cfg, func(f *coldFixture) { test(f, f.Client(), bytes) })
		})
	}
}

func randomBody(size int) string {
	body := make([]byte, size)
	rand.Read(body)
	return string(body)
}

func streamOf(bytes int64) amqp.Table {
	return amqp.Table{"x-max-length-bytes": bytes, "x-stream-max-segment-size-bytes": int64(32 << 10)}
}

func TestExpiredDataIsFreedInStepsWithoutBeingRead(t *testing.T) {
	atTwoSizes(t, 2<<20, func(f *coldFixture, c *coretest.Client, bytes int64) {
		c.Durable("audit")
		c.Send("audit", "older")
		c.Stream("clicks", amqp.Table{"x-stream-max-segment-size-bytes": int64(32 << 10)})
		for range bytes / 4000 {
			c.Send("clicks", randomBody(4000))
		}
		coretest.Elapse(time.Minute)
		f.Policy("^clicks$", amqp.Table{"max-length-bytes": int64(32 << 10)})
		coretest.Elapse(time.Minute)
		stats, files := f.Broker.CompactionStats(), len(f.Broker.Log().Segments())
		if left := brokertest.LogBytes(f, f.Config.Data); left > 400<<10 || files > 12 || stats.Read > bytes/20 || int64(stats.Runs) < bytes/(8*64<<10) {
			f.Errorf("%d bytes are left in %d files: %+v", left, files, stats)
		}
		f.Crash(coretest.LoseIndex)
		coretest.Want(f, "audit", f.Client().InOrder("audit"), "older")
	})
}

func TestBroadcastsToIdleQueuesCountOnce(t *testing.T) {
	atTwoSizes(t, 2<<20, func(f *coldFixture, c *coretest.Client, bytes int64) {
		c.Stream("telemetry", streamOf(64<<10))
		for i := range 100 {
			c.DurableBound("amq.fanout", fmt.Sprint("device-", i), "")
		}
		broadcasts := bytes / 40_000
		for range broadcasts {
			c.SendNow("amq.fanout", "", coretest.Persistent, randomBody(1000))
			for range 10 {
				c.Send("telemetry", randomBody(4000))
			}
		}
		coretest.Elapse(time.Minute)
		if left := brokertest.LogBytes(f, f.Config.Data); left > 2000*broadcasts+512<<10 {
			f.Errorf("%d broadcasts of 1000 bytes keep a log of %d", broadcasts, left)
		}
		f.Crash(coretest.LoseIndex)
		coretest.Want(f, "broadcasts", f.Client().Ready("device-7"), int(broadcasts))
	})
}

func TestQuietFilesAreAtLeastHalfLive(t *testing.T) {
	atTwoSizes(t, 2<<20, func(f *coldFixture, c *coretest.Client, bytes int64) {
		c.Stream("kept", nil)
		c.Stream("busy", streamOf(32<<10))
		for range bytes / 5000 {
			c.Send("kept", randomBody(2000))
			c.Send("busy", randomBody(3000))
		}
		coretest.Elapse(time.Minute)
		if left := brokertest.LogBytes(f, f.Config.Data); left > bytes/2+256<<10 {
			f.Errorf("%d live bytes keep a log of %d", bytes*2/5, left)
		}
	})
}

func TestRetentionOfFourFifthsOfTheDiskFits(t *testing.T) {
	for _, percent := range []int{60, 90} { // of the traffic is kept for long
		t.Run(fmt.Sprint(percent), func(t *testing.T) {
			atTwoSizes(t, 8<<20, func(f *coldFixture, c *coretest.Client, disk int64) {
				c.Stream("orders", streamOf(disk*4/5-32<<10))
				c.Stream("metrics", streamOf(32<<10))
				for i := range 2 * disk / 16_000 {
					c.Send("orders", randomBody(160*percent))
					c.Send("metrics", randomBody(160*(100-percent)))
					if i%16 > 0 {
						continue
					}
					free := disk - brokertest.LogBytes(f, f.Config.Data)
					if free < 0 {
						f.Fatalf("the disk is full after %d bytes: %+v", i*16_000, f.Broker.CompactionStats())
					}
					f.free.Store(uint64(free))
					coretest.Elapse(2 * time.Second)
				}
				if stats := f.Broker.CompactionStats(); stats.Amplification() > 2.5 {
					f.Errorf("%.2f bytes were written per byte", stats.Amplification())
				}
			})
		})
	}
}

func TestPublishersSlowDownOnlyWhileCompactionIsBehind(t *testing.T) {
	withColdFiles(t, broker.Config{}, func(f *coldFixture) {
		c := f.Client()
		pause := func() time.Duration {
			if !c.Quota.Limited() || !c.Quota.Spend(20<<20) {
				return 0
			}
			return c.Quota.Pay()
		}
		fillInTurn(f.Fixture, 1, jsonOrders(500))
		coretest.Want(f, "pause with room on the disk", pause(), 0)
		writing, resume := make(chan struct{}), make(chan struct{})
		f.onWrite.Store(new(func() error { close(writing); <-resume; return nil }))
		f.free.Store(100 << 10)
		<-writing
		f.onWrite.Store(nil)
		if got := pause(); got < 38*time.Second || got > 42*time.Second || !c.Quota.StillPaused() { // at 512 KiB/s, since the files are small
			f.Errorf("20 MiB cause a pause of %v", got)
		}
		close(resume)
		coretest.Elapse(time.Minute)
		coretest.Want(f, "paused with nothing left to compact", c.Quota.StillPaused() || pause() > 0, false)
	})
}

func TestFullDiskIsNotSpentOnFilesThatABackupShares(t *testing.T) {
	withColdFiles(t, broker.Config{}, func(f *coldFixture) {
		fillInTurn(f.Fixture, 1, jsonOrders(1000))
		size, backup := brokertest.LogBytes(f, f.Config.Data), f.TempDir()
		for _, file := range f.Broker.Log().Segments() {
			f.Succeeds(os.Link(file.Path, filepath.Join(backup, filepath.Base(file.Path))))
		}
		f.free.Store(150 << 10)
		coretest.Elapse(time.Minute)
		wantNoCompaction(f.Fixture, "beside the backup")
		f.Succeeds(os.RemoveAll(backup))
		coretest.Elapse(time.Minute)
		wantThirdOf(f.Fixture, size)
	})
}

func TestFilesAreFreedOnceTheirLastDeliveriesAreSent(t *testing.T) {
	withColdFiles(t, broker.Config{}, func(f *coldFixture) {
		const messages = 200
		c := f.Client()
		c.Durable("idle")
		c.MustConsume(c.Durable("busy"), queue.Consumer{Tag: "c", NoAck: true})
		for range messages {
			c.Send("idle", "kept")
			c.Send("busy", randomBody(4000))
		}
		coretest.Elapse(time.Minute)
		c.Received(messages)
		coretest.Elapse(time.Minute)
		if left := brokertest.LogBytes(f, f.Config.Data); left > 300<<10 {
			f.Errorf("the log still has %d bytes: %+v", left, f.Broker.CompactionStats())
		}
	})
}
