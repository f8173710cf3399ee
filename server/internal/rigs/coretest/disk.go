package coretest

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// SmallDisk is a disk that can be full.
type SmallDisk struct {
	Full atomic.Bool
	why  error        // nil = it is full
	made atomic.Int64 // files
}

// Disk returns the hooks for the log.
func (d *SmallDisk) Disk() wal.Disk {
	return wal.Disk{Allocate: func(file *os.File, size int64, _ func(int64) error) error {
		if d.Full.Load() && d.why != nil {
			return d.why
		}
		if d.Full.Load() {
			return unix.ENOSPC
		}
		defer d.made.Add(1)
		return file.Truncate(size)
	}}
}

// OpenFull starts a broker with small segments on a disk that is filled up later: not before there are files enough,
// for of two one is the reserve, and what is made free only fills that up.
func OpenFull(t *testing.T) (*Fixture, *SmallDisk) { return OpenFullFor(t, nil) }

// OpenFullFor is like OpenFull, but allocations fail with why.
func OpenFullFor(t *testing.T, why error) (*Fixture, *SmallDisk) {
	d := &SmallDisk{why: why}
	f := OpenWith(t, broker.Config{SegmentSize: 64 << 10, Disk: d.Disk(), Alarms: alarm.Config{Every: 10 * time.Millisecond}})
	f.Eventually("spares", func() bool { return d.made.Load() >= 4 })
	return f, d
}

// Fill publishes numbered messages until one does not fit, which stays staged, and returns how many did.
func (c *Client) Fill(queueName string) (stored int) {
	c.F.Helper()
	for {
		c.Stage(c.Ch, "", queueName, Persistent, Numbered(stored))
		err := c.Flush()
		if errors.Is(err, wal.ErrFull) {
			return stored
		}
		if err != nil {
			c.F.Fatal(err)
		}
		stored++
	}
}

// Numbered returns a body of about 4 kB that begins with n.
func Numbered(n int) string { return fmt.Sprintf("%d %s", n, strings.Repeat("x", 4000)) }

// Eventually polls until done returns true.
func (f *Fixture) Eventually(what string, done func() bool) {
	f.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.After(Patience); !done(); {
		select {
		case <-tick.C:
		case <-deadline:
			f.Fatalf("%s: not within %v", what, Patience)
		}
	}
}

// WithoutSyncs makes syncs and preallocation do nothing, unless cfg has its own. Most tests cannot observe a sync: a
// copy of the data folder reads the page cache. Soak runs keep the real calls.
func WithoutSyncs(cfg broker.Config) broker.Config {
	if keep := testsize.Pick(false, false, true); keep {
		return cfg
	}
	if cfg.Disk.Datasync == nil {
		cfg.Disk.Datasync = func(*os.File) error { return nil }
	}
	if cfg.Disk.Allocate == nil {
		cfg.Disk.Allocate = func(file *os.File, size int64, _ func(int64) error) error { return file.Truncate(size) }
	}
	if cfg.IndexFS == nil {
		cfg.IndexFS = store.UnsyncedFS()
	}
	return cfg
}
