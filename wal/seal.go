package wal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// maxUnsealed is how many segments may wait to be sealed. With more, one is sealed before the next spare is made. So appends
// get no further ahead of the disk than these segments and the existing spares.
const maxUnsealed = 4

// sealAgain is how long the preallocator waits before it retries a footer that found no room.
const sealAgain = 500 * time.Millisecond

// sealer writes the footers of full segments, on the preallocator's goroutine, so that no append waits for one. A footer only saves a
// scan at the next start, but recovery trusts it, so it follows the sync of its segment.
type sealer struct {
	log     *Log
	waiting []*segmentFile // oldest first; guarded by the log's mu
	after   atomic.Uint64  // the record whose sync the next footer waits for, or 0
	noRoom  bool           // the next footer has found the disk full; owned by the preallocator
	waiters []chan<- error // each gets the result of the next footer; guarded by the log's mu
}

// AwaitSealed returns once the segments that are full now have their footers. A compaction skips files without one. The error matches
// ErrFull if a footer has found no room.
func (l *Log) AwaitSealed(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range slices.Clone(l.sealer.waiting) {
		if !slices.Contains(l.sealer.waiting, s) {
			continue
		}
		if l.mu.stopped != nil {
			return l.mu.stopped
		}
		result := make(chan error, 1)
		l.sealer.waiters = append(l.sealer.waiters, result)
		l.mu.Unlock()
		var err error
		select {
		case err = <-result:
		case <-ctx.Done():
			err = ctx.Err()
		case <-l.backgroundCtx.Done():
			err = ErrClosed
		}
		l.mu.Lock()
		if err != nil {
			return fmt.Errorf("seal %s: %w", s.path, err)
		}
	}
	return nil
}

// reportLocked tells the callers of AwaitSealed the result of a footer, or why the log has stopped.
func (se *sealer) reportLocked(err error) {
	for _, waiter := range se.waiters {
		waiter <- err
	}
	se.waiters = nil
}

func (se *sealer) addLocked(s *segmentFile) { se.waiting = append(se.waiting, s) }

// synced wakes the preallocator if a footer has waited for that sync.
func (se *sealer) synced(to segment.LSN) {
	if at := se.after.Load(); at != 0 && at <= uint64(to) {
		wake(se.log.wakePreallocator)
	}
}

// retry returns a timer for a footer that has found no room, or nil.
func (se *sealer) retry() <-chan time.Time {
	if !se.noRoom {
		return nil
	}
	return time.After(sealAgain)
}

func (s *segmentFile) setCount() int {
	if sets := s.sets.Load(); sets != nil {
		return len(*sets)
	}
	return 0
}

// sealNext writes the footer of the oldest full segment, once that is synced: a footer vouches for its segment. It waits for the
// sync only when many segments wait to be sealed; else the syncer wakes the preallocator later. It returns false if there is
// nothing to seal yet, or the log is closing.
func (se *sealer) sealNext() bool {
	se.log.mu.Lock()
	var s *segmentFile
	waiting := len(se.waiting)
	if waiting > 0 {
		s = se.waiting[0]
	}
	se.log.mu.Unlock()
	if s == nil {
		return false
	}
	if waiting <= maxUnsealed {
		se.after.Store(uint64(s.lastLSN())) // before the look: the syncer may be done in between
		if changed, err := se.log.syncer.request(s.lastLSN()); changed != nil || err != nil {
			return false
		}
	} else if se.log.SyncTo(se.log.backgroundCtx, s.lastLSN()) != nil {
		return false
	}
	se.after.Store(0)
	err := se.seal(s)
	se.noRoom = errors.Is(err, ErrFull)
	if err != nil && !se.noRoom {
		se.log.fail(err)
		return false
	}
	if se.noRoom && se.log.spares.deleteOne() {
		return true
	}
	se.log.mu.Lock()
	if err == nil {
		se.waiting = se.waiting[1:]
	}
	se.reportLocked(err)
	se.log.mu.Unlock()
	if err != nil {
		return false
	}
	se.log.cfg.heads().add(se.log, s.path)
	return true
}

// seal writes the footer of a full segment to the end of its file, where appends left room for it. The syncer is done with the
// file, so if this sync fails the preallocator is the one to see it.
func (se *sealer) seal(s *segmentFile) error {
	if err := se.zeroGap(s, s.footerAt()); err != nil {
		return err
	}
	return se.writeFooter(s, s.mapping.Bytes(), s.footerAt(), false)
}

// writeFooter writes and syncs footer and trailer, lets readers find records through them and closes
// the file. After ErrFull it may be tried again.
func (se *sealer) writeFooter(s *segmentFile, mapped []byte, at int64, closed bool) error {
	summary := s.summary()
	summary.Synced, summary.Closed = summary.Last, closed
	var sets []uint32
	if known := s.sets.Load(); known != nil {
		sets = *known
	}
	bytes := segment.AppendFlaggedFooter(nil, summary, s.places.Load().offsets, sets, at)
	if err := se.write(s.file, bytes, at); err != nil {
		return err
	}
	if err := se.log.disk.sync(s.file); err != nil {
		return err
	}
	var footer segment.Footer
	if err := s.guarded(func() (err error) {
		if footer, err = segment.ParseFooter(mapped[:at+int64(len(bytes))], s.epoch); err == nil {
			err = footer.Check()
		}
		return err
	}); err != nil {
		return fmt.Errorf("%s: footer just written: %w", s.path, err)
	}
	s.places.Store(&places{footer: &footer})
	se.log.markRead(s)
	s.mapOnDemand()
	if err := s.file.Close(); err != nil {
		return fmt.Errorf("close %s: %w", s.path, err)
	}
	return nil
}

// write writes a footer, which has megabytes if the records are small. It does not rest, because the next spare waits for it. Only a
// failed write may become ErrFull: a failed write-back is a failed sync.
func (se *sealer) write(file *os.File, footer []byte, at int64) error {
	job := se.log.Sharing.device.NewJob()
	job.Hurry = func() bool { return true }
	return job.Write(file.Fd(), footer, func(piece []byte) error {
		err := se.log.disk.writeFull(file, piece, at)
		at += int64(len(piece))
		return asFull(err)
	})
}

// sealAll writes the missing footers, the active segment's included. The goroutines have ended and appends are refused, so it needs
// no lock.
func (se *sealer) sealAll() error {
	for _, s := range se.waiting {
		if err := se.seal(s); err != nil {
			return err
		}
	}
	if err := se.log.disk.sync(se.log.dir); err != nil {
		return err
	}
	active := se.log.mu.active
	if active == nil { // a follower that has taken no entry
		return nil
	}
	if active.snapshotEnd == snapshotIncomplete {
		return nil // a footer would declare an incomplete topology snapshot complete
	}
	end := active.end.Load()
	// Cut first: a footer that stands alone at the end of the file is found, and without one recovery
	// reads the segment. Readers never look beyond the last batch. The footer's blocks stay the file's: the disk may be full.
	size := end + segment.FooterSize(active.places.Load().offsets.Len(), active.setCount())
	if err := active.file.Truncate(size); err != nil {
		return asFull(err)
	}
	return se.writeFooter(active, active.mapping.Bytes()[:size], end, true)
}
