package coretest

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Scattered is the number of messages that Scatter sends.
const Scattered = 96

// ColdDisk counts how often readers of the log wait for the disk, and can make them wait for longer.
type ColdDisk struct {
	Clocks // of the broker's machine

	f     *Fixture
	waits atomic.Int64
	held  atomic.Pointer[chan struct{}]
}

// OpenCold starts a broker that keeps all history, for tests of records that are not in memory.
func OpenCold(t *testing.T) (*Fixture, *ColdDisk) {
	t.Helper()
	folder, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer folder.Close()
	if !platform.OverwritesInPlace(folder) {
		lane.Unsupported(t, "evicting a file from memory needs ext4 or XFS")
	}
	d, cfg := new(ColdDisk), broker.Config{SegmentSize: 8 << 20, RetainBytes: 1 << 30, KeepUnroutable: true}
	cfg.Alarms.Every = 10 * time.Millisecond // which is when the broker looks at the clocks
	cfg.Clock.Suspended = func() time.Duration { return time.Duration(d.Slept.Load()) }
	cfg.Disk.ReadWaited = func() {
		held := d.held.Load()
		d.waits.Add(1)
		if held != nil {
			<-*held
		}
	}
	d.f = OpenWith(t, cfg)
	return d.f, d
}

// Scatter publishes messages whose bodies and ids are their numbers. Large messages of another queue lie between them, so each takes a read
// of its own.
func (d *ColdDisk) Scatter(exchange, key string, headers amqp.Table) {
	d.f.Helper()
	c := d.f.Client()
	between, filler := c.Durable("between"), strings.Repeat("x", 128<<10)
	for i := range Scattered {
		number := strconv.Itoa(i)
		c.Stage(c.Ch, exchange, key, amqp.Properties{DeliveryMode: amqp.Persistent, MessageID: number, Headers: headers}, number)
		c.Send(between, filler)
	}
}

// ScatteredBodies returns the bodies of Scatter, as Received describes them.
func ScatteredBodies() string {
	numbers := make([]string, Scattered)
	for i := range numbers {
		numbers[i] = strconv.Itoa(i)
	}
	return strings.Join(numbers, " ")
}

// Evict restarts the broker, and drops its log from the page cache. Waits are counted from then on.
func (d *ColdDisk) Evict() {
	f := d.f
	f.Helper()
	f.Restart()
	paths, err := filepath.Glob(filepath.Join(f.Config.Data, "log", "0*"))
	f.Succeeds(err)
	for _, path := range paths {
		file, err := os.Open(path)
		f.Succeeds(err)
		f.Succeeds(errors.Join(file.Sync(), platform.DropCache(file, 0), file.Close()))
	}
	d.waits.Store(0)
}

// Stall calls start, and returns when a reader is waiting for the disk. No such wait ends before resume is called.
func (d *ColdDisk) Stall(start func()) (resume func()) {
	d.f.Helper()
	held, before := make(chan struct{}), d.waits.Load()
	resume = sync.OnceFunc(func() { close(held) })
	d.f.Cleanup(resume)
	d.held.Store(&held)
	start()
	d.f.Eventually("a wait for the disk", func() bool { return d.waits.Load() > before })
	return resume
}

// WantBatches fails the test unless the messages of Scatter have come from the disk in batches. The limit allows for the small batches
// of a slow disk.
func (d *ColdDisk) WantBatches() { d.f.Helper(); d.WantWaits(Scattered / 4) }

// WantWaits fails the test unless readers have waited for the disk, but no more often than this.
func (d *ColdDisk) WantWaits(most int64) {
	d.f.Helper()
	if n := d.waits.Load(); n == 0 || n > most {
		d.f.Errorf("readers waited for the disk %d times, want 1 to %d", n, most)
	}
}
