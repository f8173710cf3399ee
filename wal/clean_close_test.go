package wal

import (
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestStartAfterACleanCloseWaitsForNoSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Dir: t.TempDir(), Disk: unsyncedDisk()}
		l := openLog(t, cfg)
		appendBodies(t, l, "before")
		synctest.Wait() // for the spares
		closeLog(t, l)

		cfg.After = l.CleanClose()
		cfg.Disk.Datasync = func(*os.File) error {
			time.Sleep(time.Second) // pause: a slow disk in fake time
			return nil
		}
		began := time.Now()
		if l = openLog(t, cfg); time.Since(began) > 0 {
			t.Errorf("the start took %v", time.Since(began))
		}
		appendBodies(t, l, "after")
		if got := bodies(t, l); !slices.Equal(got, []string{"before", "after"}) {
			t.Errorf("the log has %q", got)
		}
		closeLog(t, l)
		verify(t, cfg.Dir)
	})
}

func TestCloseWithAFailedSyncIsNotClean(t *testing.T) {
	t.Parallel()
	var failing atomic.Bool
	disk := unsyncedDisk()
	disk.Datasync = func(*os.File) error {
		if failing.Load() {
			return syscall.EIO
		}
		return nil
	}
	l := openLog(t, Config{Dir: t.TempDir(), Disk: disk})
	failing.Store(true)
	if err := l.Close(); err == nil || l.CleanClose() != nil {
		t.Errorf("the next start would skip its syncs after: %v", err)
	}
}
