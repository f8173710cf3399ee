package wal

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// syncerState is what only the syncer's goroutine touches (Start sets it up before).
type syncerState struct {
	named    uint64      // segments with an epoch up to here have their names on disk
	notified segment.LSN // what OnSynced was told last
}

// SyncTo waits until a real fdatasync covers lsn, whatever the level; ctx only ends the wait.
func (l *Log) SyncTo(ctx context.Context, lsn segment.LSN) error {
	if last := l.Last(); lsn > last {
		return fmt.Errorf("sync to record %d: %w (last is %d)", lsn, ErrNotWritten, last)
	}
	for {
		changed, err := l.requestSync(lsn)
		if changed == nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// AwaitSafe returns when a record is as safe as the log's level promises. At SyncOS it is so once Append has returned.
func (l *Log) AwaitSafe(lsn segment.LSN) error {
	if l.cfg.Sync == SyncOS {
		return nil
	}
	return l.SyncTo(context.Background(), lsn)
}

// SyncSoon requests a sync of everything written so far, like a durable batch, and does not wait. It syncs only as the level asks.
func (l *Log) SyncSoon() { wake(l.wakeSyncer) }

// SyncWithin is SyncSoon for a caller that can wait: the sync begins after about that time, unless another caller needs one earlier.
func (l *Log) SyncWithin(patience time.Duration) {
	if patience <= 0 {
		l.SyncSoon()
		return
	}
	due := l.stats.now() + patience
	l.syncing.Lock()
	defer l.syncing.Unlock()
	if l.syncing.due == 0 || due < l.syncing.due {
		l.syncing.due = due
		l.syncTimer.Reset(patience)
	}
}

// stopSyncTimer is called before the syncer looks how far the log is: its sync serves all who have called SyncWithin by then.
func (l *Log) stopSyncTimer() {
	l.syncing.Lock()
	defer l.syncing.Unlock()
	if l.syncing.due != 0 {
		l.syncing.due = 0
		l.syncTimer.Stop()
	}
}

// requestSync requests a sync up to lsn. It returns a channel that is closed when more is durable or the log has stopped. The channel
// is nil if lsn is durable already, and with the error of a stopped log.
func (l *Log) requestSync(lsn segment.LSN) (changed <-chan struct{}, err error) {
	l.syncing.Lock()
	defer l.syncing.Unlock()
	if segment.LSN(l.durable.Load()) >= lsn {
		return nil, nil
	}
	if err := l.syncing.err; err != nil {
		return nil, err
	}
	l.syncing.wanted = max(l.syncing.wanted, lsn)
	if l.syncing.changed == nil {
		l.syncing.changed = make(chan struct{})
	}
	wake(l.wakeSyncer)
	return l.syncing.changed, nil
}

// runSyncer is the syncer's goroutine: group commit. All that was appended while one
// sync ran is covered by the next.
func (l *Log) runSyncer() {
	broken := false
	for final := false; !final; {
		select {
		case <-l.wakeSyncer:
		case <-l.syncTimer.C:
		case err := <-l.failed:
			l.notifyFailure(err)
			continue
		case <-l.stopSyncer:
			final = true
		}
		// Go runs a woken goroutine next, and leaves it the processor during a short system call. With only one processor, each publisher
		// would get a sync of its own.
		if runtime.GOMAXPROCS(0) == 1 {
			runtime.Gosched()
		}
		if l.stopSyncTimer(); broken {
			continue
		}
		if err := l.syncOnce(final); err != nil {
			// Never retried: the kernel may have dropped the pages it could not write, and a second
			// fdatasync would then succeed.
			broken = true
			l.fail(err)
		}
	}
	select {
	case err := <-l.failed:
		l.notifyFailure(err)
	default:
	}
}

func (l *Log) notifyFailure(err error) {
	if l.cfg.OnFailure != nil {
		l.cfg.OnFailure(err)
	}
	if l.cfg.Member != nil {
		l.cfg.Member.Failed(err)
	}
}

// syncOnce syncs everything written so far. force calls fdatasync whatever the level.
func (l *Log) syncOnce(force bool) error {
	bytes := l.written.Load() // read before the record number, so it is never too high
	target := l.Last()
	if durable := segment.LSN(l.durable.Load()); target > durable {
		l.syncing.Lock()
		force = force || l.syncing.wanted > durable
		l.syncing.Unlock()
		if force || l.cfg.Sync == SyncDisk {
			if err := l.syncFiles(durable, target); err != nil {
				return err
			}
			l.durable.Store(uint64(target))
			l.direct.rule.syncs.Add(1)
			l.lastSync.Store(bytes - l.covered.Swap(bytes))
			if at := l.sealAfter.Load(); at != 0 && at <= uint64(target) {
				wake(l.wakePreallocator)
			}
			if l.cfg.Sync == SyncDisk {
				l.synced.Store(uint64(target))
			}
			l.syncing.Lock()
			l.syncing.synced.add(uint64(target - durable))
			l.notifyLocked()
			l.syncing.Unlock()
		}
	}
	if synced := l.Synced(); synced > l.syncerState.notified {
		l.syncerState.notified = synced
		if l.cfg.OnSynced != nil {
			l.cfg.OnSynced(synced)
		}
	}
	return nil
}

// syncFiles flushes the write buffer. Then it syncs the segments with records above durable and up to target, and the directory when one
// of them is new. The syncs run concurrently, so that a rotation does not triple the wait for a confirm. Recovery cannot rely on their
// order anyway, since the kernel may write any of the files earlier.
func (l *Log) syncFiles(durable, target segment.LSN) error {
	if err := l.flush(l.deleteSpare); err != nil {
		return err
	}
	list := l.list()
	newest := list[len(list)-1].epoch
	for list[len(list)-1].base > target {
		list = list[:len(list)-1]
	}
	first := len(list) - 1
	for first > 0 && list[first-1].lastLSN() > durable {
		first--
	}
	unsynced, unnamed := list[first:], newest > l.syncerState.named
	if len(unsynced) == 1 && !unnamed {
		return l.timedSync(unsynced[0].file)
	}
	var syncs sync.WaitGroup
	errs := make([]error, 1+len(unsynced))
	for i, s := range unsynced {
		syncs.Go(func() { errs[1+i] = l.timedSync(s.file) })
	}
	if unnamed {
		errs[0], l.syncerState.named = l.disk.sync(l.dir), newest // after an error the log stops
	}
	syncs.Wait()
	return cmp.Or(errs...)
}

// notifyLocked wakes SyncTo's callers; needs syncing.
func (l *Log) notifyLocked() {
	if l.syncing.changed != nil {
		close(l.syncing.changed)
		l.syncing.changed = nil
	}
}
