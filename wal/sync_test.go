package wal

import (
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestFirstRecordOfASegmentWaitsForOneSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Dir: t.TempDir(), Disk: unsyncedDisk()}
		cfg.Disk.Datasync = func(*os.File) error {
			time.Sleep(time.Second) // pause: a slow disk in fake time
			return nil
		}
		l := openLog(t, cfg)
		defer closeLog(t, l)
		began := time.Now()
		appendBodies(t, l, "first")
		if err := l.SyncTo(t.Context(), l.Last()); err != nil || time.Since(began) != time.Second {
			t.Errorf("syncing the file and its name took %v: %v", time.Since(began), err)
		}
	})
}
