package wal

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// syncer owns the watermarks that promises rely on. It does group commit: each fdatasync covers all that was appended during the one
// before. A fixed delay would also gather appends, but a lone one would pay for it.
//
// durable moves only when the files and their names are synced, and never after a failed sync. mu is not the log's, so a caller that
// waits for a sync holds up no append.
type syncer struct {
	// Immutable.
	log    *Log
	wake   chan struct{}
	stop   chan struct{}
	failed chan error  // passes a failure to the goroutine, which holds no lock when it calls OnFailure
	timer  *time.Timer // for SyncWithin; set under mu

	running  sync.WaitGroup
	failure  sync.Once
	durable  atomic.Uint64 // last record that an fdatasync has covered
	synced   atomic.Uint64 // durable, or with SyncOS the last record
	covered  atomic.Int64  // how many of the log's written bytes are durable, at least
	rare     atomic.Bool   // over a second passed between the last two syncs
	lastSync atomic.Int64  // how many bytes the last sync has covered

	mu struct {
		sync.Mutex
		wanted  segment.LSN   // highest record for which a sync was requested
		changed chan struct{} // closed when durable moves or the log stops; made on demand
		synced  Distribution  // records of each round of syncs
		due     time.Duration // when timer fires, since Open; 0 if it is stopped
		err     error
	}

	// Owned by the goroutine.
	named    uint64        // segments with an epoch up to here have their names on disk
	lastAt   time.Duration // of the last sync, since Open
	notified segment.LSN   // the last argument of OnSynced
}

func (sy *syncer) init(l *Log) {
	sy.log, sy.wake, sy.stop, sy.failed, sy.timer = l, make(chan struct{}, 1), make(chan struct{}), make(chan error, 1), time.NewTimer(time.Hour)
	sy.timer.Stop()
}

// start starts the goroutine. All records and file names so far must be synced.
func (sy *syncer) start() {
	sy.durable.Store(uint64(sy.log.Last()))
	sy.synced.Store(uint64(sy.log.Last()))
	sy.named = sy.log.mu.epoch
	sy.running.Go(sy.run)
}

// finish ends the goroutine after a last sync.
func (sy *syncer) finish() {
	close(sy.stop)
	sy.running.Wait()
}

// refuse ends all present and later waits for a sync.
func (sy *syncer) refuse(err error) {
	sy.mu.Lock()
	defer sy.mu.Unlock()
	sy.mu.err = cmp.Or(sy.mu.err, err)
	sy.notifyLocked()
}

// fail is refuse, and reports the first failure.
func (sy *syncer) fail(err error) {
	sy.refuse(err)
	sy.failure.Do(func() {
		sy.log.logger.Error("log stopped", "cause", err)
		sy.failed <- err
	})
}

// wrote is called with the last record of each append.
func (sy *syncer) wrote(last uint64) {
	if sy.log.cfg.Sync == SyncOS {
		sy.synced.Store(last)
	}
}

// expectedBytes estimates how much the next sync covers, if more bytes are appended.
func (sy *syncer) expectedBytes(more int64) int64 {
	return max(sy.log.Written()-sy.covered.Load()+more, sy.lastSync.Load())
}

func (sy *syncer) isRare() bool { return sy.rare.Load() }

func (sy *syncer) roundSizes() Distribution {
	sy.mu.Lock()
	defer sy.mu.Unlock()
	return sy.mu.synced
}

// SyncTo waits until a real fdatasync covers lsn, whatever the level; ctx only ends the wait.
func (l *Log) SyncTo(ctx context.Context, lsn segment.LSN) error {
	if last := l.Last(); lsn > last {
		return fmt.Errorf("sync to record %d: %w (last is %d)", lsn, ErrNotWritten, last)
	}
	for {
		changed, err := l.syncer.request(lsn)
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
func (l *Log) SyncSoon() { wake(l.syncer.wake) }

// SyncWithin is SyncSoon for a caller that can wait: the sync begins after about that time, unless another caller needs one earlier.
func (l *Log) SyncWithin(patience time.Duration) {
	if patience <= 0 {
		l.SyncSoon()
		return
	}
	due := l.stats.now() + patience
	l.syncer.mu.Lock()
	defer l.syncer.mu.Unlock()
	if l.syncer.mu.due == 0 || due < l.syncer.mu.due {
		l.syncer.mu.due = due
		l.syncer.timer.Reset(patience)
	}
}

// stopTimer is called before the syncer looks how far the log is: its sync serves all who have called SyncWithin by then.
func (sy *syncer) stopTimer() {
	sy.mu.Lock()
	defer sy.mu.Unlock()
	if sy.mu.due != 0 {
		sy.mu.due = 0
		sy.timer.Stop()
	}
}

// request requests a sync up to lsn. It returns a channel that is closed when more is durable or the log has stopped. The channel
// is nil if lsn is durable already, and with the error of a stopped log.
func (sy *syncer) request(lsn segment.LSN) (changed <-chan struct{}, err error) {
	sy.mu.Lock()
	defer sy.mu.Unlock()
	if segment.LSN(sy.durable.Load()) >= lsn {
		return nil, nil
	}
	if err := sy.mu.err; err != nil {
		return nil, err
	}
	sy.mu.wanted = max(sy.mu.wanted, lsn)
	if sy.mu.changed == nil {
		sy.mu.changed = make(chan struct{})
	}
	wake(sy.wake)
	return sy.mu.changed, nil
}

// run is the syncer's goroutine.
func (sy *syncer) run() {
	broken := false
	for final := false; !final; {
		select {
		case <-sy.wake:
		case <-sy.timer.C:
		case err := <-sy.failed:
			sy.notifyFailure(err)
			continue
		case <-sy.stop:
			final = true
		}
		// Go runs a woken goroutine next, and leaves it the processor during a short system call. With only one processor, each publisher
		// would get a sync of its own.
		if runtime.GOMAXPROCS(0) == 1 {
			runtime.Gosched()
		}
		sy.stopTimer()
		if broken {
			continue
		}
		if err := sy.syncOnce(final); err != nil {
			// Never retried: the kernel may have dropped the pages it could not write, and a second
			// fdatasync would then succeed.
			broken = true
			sy.log.fail(err)
		}
	}
	select {
	case err := <-sy.failed:
		sy.notifyFailure(err)
	default:
	}
}

func (sy *syncer) notifyFailure(err error) {
	if sy.log.cfg.OnFailure != nil {
		sy.log.cfg.OnFailure(err)
	}
	if sy.log.cfg.Member != nil {
		sy.log.cfg.Member.Failed(err)
	}
}

// syncOnce syncs everything written so far. force calls fdatasync whatever the level.
func (sy *syncer) syncOnce(force bool) error {
	bytes := sy.log.written.Load() // read before the record number, so it is never too high
	target := sy.log.Last()
	if durable := segment.LSN(sy.durable.Load()); target > durable {
		sy.mu.Lock()
		force = force || sy.mu.wanted > durable
		sy.mu.Unlock()
		if force || sy.log.cfg.Sync == SyncDisk {
			if err := sy.log.Sharing.measure(bytes-sy.covered.Load(), func() error { return sy.syncFiles(durable, target) }); err != nil {
				return err
			}
			sy.durable.Store(uint64(target))
			sy.log.direct.countSync()
			now := sy.log.stats.now()
			sy.rare.Store(now-sy.lastAt > time.Second)
			sy.lastAt = now
			sy.lastSync.Store(bytes - sy.covered.Swap(bytes))
			sy.log.sealer.synced(target)
			if sy.log.cfg.Sync == SyncDisk {
				sy.synced.Store(uint64(target))
			}
			sy.mu.Lock()
			sy.mu.synced.add(uint64(target - durable))
			sy.notifyLocked()
			sy.mu.Unlock()
		}
	}
	if synced := sy.log.Synced(); synced > sy.notified {
		sy.notified = synced
		if sy.log.cfg.OnSynced != nil {
			sy.log.cfg.OnSynced(synced)
		}
	}
	return nil
}

// syncFiles flushes the write buffer. Then it syncs the segments with records above durable and up to target, and the directory when one
// of them is new. The syncs run concurrently, so that a rotation does not triple the wait for a confirm. Recovery cannot rely on their
// order anyway, since the kernel may write any of the files earlier.
func (sy *syncer) syncFiles(durable, target segment.LSN) error {
	if err := sy.log.direct.flush(sy.log.spares.deleteOne); err != nil {
		return err
	}
	list := sy.log.list()
	newest := list[len(list)-1].epoch
	for list[len(list)-1].base > target {
		list = list[:len(list)-1]
	}
	first := len(list) - 1
	for first > 0 && list[first-1].lastLSN() > durable {
		first--
	}
	unsynced, unnamed := list[first:], newest > sy.named
	if len(unsynced) == 1 && !unnamed {
		return sy.timedSync(unsynced[0].file)
	}
	var syncs sync.WaitGroup
	errs := make([]error, 1+len(unsynced))
	for i, s := range unsynced {
		syncs.Go(func() { errs[1+i] = sy.timedSync(s.file) })
	}
	if unnamed {
		errs[0], sy.named = sy.log.disk.sync(sy.log.dir), newest // after an error the log stops
	}
	syncs.Wait()
	return cmp.Or(errs...)
}

// notifyLocked wakes SyncTo's callers.
func (sy *syncer) notifyLocked() {
	if sy.mu.changed != nil {
		close(sy.mu.changed)
		sy.mu.changed = nil
	}
}

// Behind returns nil if the unsynced bytes are within the given limit. Otherwise it requests a sync and returns a channel, which
// is closed when a sync has ended or the log has stopped. Without SyncDisk it always returns nil.
func (l *Log) Behind(bytes int64) <-chan struct{} {
	if l.cfg.Sync != SyncDisk || l.written.Load()-l.syncer.covered.Load() <= bytes {
		return nil
	}
	changed, _ := l.syncer.request(l.Last()) // if the log has stopped, the next Append says so
	return changed
}

// Durable is the number of the last record that an fdatasync has covered, whatever the level.
func (l *Log) Durable() segment.LSN { return segment.LSN(l.syncer.durable.Load()) }

// Synced is the number of the last record that is safe at the configured level.
func (l *Log) Synced() segment.LSN { return segment.LSN(l.syncer.synced.Load()) }

// timedSync is an fdatasync that confirms wait for.
func (sy *syncer) timedSync(file *os.File) error {
	start := sy.log.stats.now()
	err := sy.log.disk.sync(file)
	sy.log.stats.syncTime.add(sy.log.stats.now()-start, 1)
	return err
}
