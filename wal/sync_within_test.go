package wal

import (
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/segment"
)

func TestSyncThatWasPutOffComesByTheEarliestWish(t *testing.T) {
	t.Parallel()
	for _, fault := range []error{nil, unix.EIO} {
		synctest.Test(t, func(t *testing.T) {
			var armed atomic.Bool
			l := openLog(t, Config{Dir: t.TempDir(), Disk: Disk{Datasync: func(*os.File) error {
				if armed.Load() {
					return fault
				}
				return nil
			}}})
			defer l.Close()
			synctest.Wait()
			armed.Store(true)
			var b segment.Batch
			addPublish(&b, "m", 1)
			for _, patience := range []time.Duration{5, 2, 9} {
				must(t, l.Append(&b, nil))
				l.SyncWithin(patience * time.Millisecond)
			}
			for _, synced := range []bool{false, fault == nil} {
				time.Sleep(time.Millisecond)
				synctest.Wait()
				if (l.Synced() == l.Last()) != synced {
					t.Errorf("with fault %v: synced to %d of %d", fault, l.Synced(), l.Last())
				}
			}
			if err := l.Append(&b, nil); errors.Is(err, ErrStopped) != (fault != nil) {
				t.Errorf("append after a sync with fault %v: %v", fault, err)
			}
		})
	}
}
