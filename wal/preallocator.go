package wal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/segment"
)

const (
	readyReserve = 1                // spares kept for vital batches while the disk is full
	readySpares  = readyReserve + 2 // kept ready for rotation
	maxSpares    = readySpares + 2  // with those waiting to be wiped; what Retire frees beyond is deleted

	preallocationRate = 32 << 20 // bytes a second, unless an append needs the spare soon

	// While heavy publishers are throttled (see Tight), less is written at once: the syncs of light ones wait behind it.
	gentleCredit = 1 << 20
	gentleTick   = 2 * time.Millisecond
	gentleSpares = 4           // see spareLimit
	gentleFor    = time.Second // after it was asked

	// fullReports is the time between two lines in the log. At the limit of space or descriptors there is room now and then.
	fullReports = time.Minute
)

// maxUnsealed is how many segments may wait to be sealed. With more, one is sealed before the next spare is made. So appends
// get no further ahead of the disk than these segments and the existing spares.
const maxUnsealed = 4

// preallocate is the preallocator's goroutine. It makes spares and seals full segments, in turns. Appends may use up spares as
// fast as they are made, and still need sealing to go on: only sealed segments can be compacted or retired, and a retired one
// becomes a spare.
func (l *Log) preallocate() {
	for {
		made := l.addSpare(readyReserve) || l.addStartReserve() || l.addSpare(readyReserve+1)
		sealed := l.sealNext()
		prepared := l.prepareSegment() // though appends may use up spares as fast as they are made
		if made || sealed || prepared || l.addSpare(readySpares) {
			if l.backgroundCtx.Err() == nil {
				continue
			}
			return
		}
		var again <-chan time.Time
		if l.footerPending {
			again = time.After(sealAgain)
		}
		select {
		case <-again:
		case <-l.wakePreallocator:
		case <-l.backgroundCtx.Done():
			return
		}
	}
}

// addSpare makes one spare if there are fewer than enough, and reports whether it did. On a full disk it gives up, and the next
// rotation that finds no spare tries again: so the log notices when there is room. Any other failure stops the log, for an
// append that waits for the spare would be refused for ever.
func (l *Log) addSpare(enough int) bool {
	l.mu.Lock()
	size, recycled, number := l.planSpareLocked(enough)
	l.mu.Unlock()
	if size == 0 {
		return false
	}
	ready, err := l.makeSpare(size, recycled, number)
	if err != nil && !noRoom(err) && !errors.Is(err, context.Canceled) { // which is Close's
		l.fail(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case err != nil:
		l.mu.spareErr, l.mu.wanted = err, 0
		if noRoom(err) && l.mu.active != nil && len(l.mu.spares)+len(l.mu.recycled) < readyReserve {
			l.mu.reserveInUse = true // a start has used the last spare: the rest of that segment is for vital batches
		}
		if now := l.cfg.Now(); noRoom(err) && (l.reportedFull == 0 || now-l.reportedFull >= fullReports.Milliseconds()) {
			l.reportedFull = now
			l.logger.Warn("no disk space for another segment; writes will block when the current one is full", "cause", err)
		}
	case ready != nil:
		l.mu.spares = append(l.mu.spares, ready)
		l.mu.reserveOwed = l.mu.reserveOwed && len(l.mu.spares) < readyReserve
		if ready.size >= l.mu.wanted {
			l.mu.wanted = 0
		}
	}
	l.signalRoomLocked()
	return err == nil
}

// planSpareLocked says which spare to make. size 0 means none. It is made from the recycled file, or without one as a new file
// with that number.
func (l *Log) planSpareLocked(enough int) (size int64, recycled string, number uint64) {
	standard := 0
	for _, s := range l.mu.spares {
		if s.size == l.cfg.SegmentSize {
			standard++
		}
	}
	switch {
	case l.mu.wanted > l.cfg.SegmentSize:
		size = l.mu.wanted
	case standard < enough && (l.mu.spareErr == nil || l.mu.wanted > 0):
		size = l.cfg.SegmentSize
	default:
		return 0, "", 0
	}
	if n := len(l.mu.recycled); n > 0 && size == l.cfg.SegmentSize {
		recycled, l.mu.recycled = l.mu.recycled[n-1], l.mu.recycled[:n-1]
		return size, recycled, 0
	}
	number = l.mu.spareNext
	l.mu.spareNext++
	return size, "", number
}

// makeSpare wipes a recycled file or makes a new one. It returns nil if the recycled file is gone. One that has the wrong size,
// or a second name, is deleted, and nil returned too.
func (l *Log) makeSpare(size int64, recycled string, number uint64) (*spare, error) {
	path, flags := recycled, os.O_RDWR
	if recycled == "" {
		path, flags = l.file(spareName(number)), os.O_RDWR|os.O_CREATE|os.O_EXCL
	}
	file, err := os.OpenFile(path, flags, 0o640)
	if recycled != "" && errors.Is(err, fs.ErrNotExist) {
		return nil, nil // space was freed meanwhile
	}
	if err != nil {
		if recycled != "" && noRoom(err) { // for a descriptor; the file is as good as before
			l.mu.Lock()
			l.mu.recycled = append(l.mu.recycled, recycled)
			l.mu.Unlock()
		}
		return nil, fmt.Errorf("spare segment: %w", err)
	}
	discard := func(err error) (*spare, error) {
		file.Close()
		if removed := os.Remove(path); err == nil {
			err = removed
		}
		if err != nil {
			return nil, fmt.Errorf("spare segment %s: %w", path, err)
		}
		return nil, nil
	}
	if recycled == "" {
		if err := l.checkFreeSpace(size); err != nil {
			return discard(err)
		}
		l.uncacheConsumed(size)
		if err := l.disk.Allocate(file, size, l.limitPreallocation); err != nil {
			return discard(err)
		}
		l.allocated++
	} else {
		// Under another name the file may be part of a copy (CopyTo). It cannot get one from now on: its name as a file
		// of the log is gone, and CopyTo does not copy spares.
		if info, err := file.Stat(); err != nil || info.Size() != size || hasOtherNames(info) {
			return discard(err)
		}
		if l.wiped[path] {
			delete(l.wiped, path)
		} else if err := l.wipe(file); err != nil {
			if noSpace(err) { // it is deleted, and the next spare takes its place
				l.mu.Lock()
				l.mu.reserveOwed = true
				l.mu.Unlock()
				err = nil
			}
			return discard(err)
		}
	}
	mapping, err := segment.Map(file, size)
	if err != nil {
		return discard(err)
	}
	return &spare{path: path, size: size, file: file, mapping: mapping, unwrittenFrom: firstUnwritten(file, size)}, nil
}

func hasOtherNames(info os.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink > 1
}

// limitPreallocation limits the rate at which spares are filled with zeros, where they must be, so that syncs do not wait behind them. There is no limit while
// a spare is needed soon: when an append waits for one, or the active segment is half full and no spare is ready.
func (l *Log) limitPreallocation(written int64) error {
	p := &l.preallocationLimiter
	p.most, p.tick = maxCredit, limiterTick
	if l.throttled() {
		p.most, p.tick = gentleCredit, gentleTick
	}
	return p.take(l.backgroundCtx, written, l.Written, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		active := l.mu.active
		return l.mu.wanted > 0 || active == nil ||
			active.end.Load() > active.size/2 && !l.hasSpareLocked(l.cfg.SegmentSize, readyReserve)
	})
}

// checkFreeSpace fails like a full disk if a new file of this size would leave less free than Config.KeepFree. The first segment
// of a run and the reserve are made in any case: without them consumers could not drain anything. The same goes for a reserve
// file that was deleted to make room: its successor takes no more than it gave.
func (l *Log) checkFreeSpace(size int64) error {
	keep := l.keepFree.Load()
	if keep == 0 || l.allocated <= readyReserve || l.replacesReserve() {
		return nil
	}
	free, err := l.disk.Free(l.cfg.Dir)
	if err != nil {
		return err
	}
	if needed := keep + uint64(size); free < needed {
		return fmt.Errorf("%d bytes are free, %d needed: %w", free, needed, unix.ENOSPC)
	}
	return nil
}

// wipe erases the header of a used file, so that its old batches belong to no epoch. The file's new name must be on disk before
// that. Else a crash could leave a segment of the log without a header.
func (l *Log) wipe(file *os.File) error {
	if err := l.disk.sync(l.dir); err != nil {
		l.fail(err) // whatever the reason: the names of other files may be lost with this one
		return err
	}
	if err := l.disk.writeFull(file, make([]byte, segment.HeaderSize), 0); err != nil {
		return err
	}
	return l.disk.sync(file)
}

// sealNext writes the footer of the oldest full segment, once that is synced: a footer vouches for its segment. It waits for the
// sync only when many segments wait to be sealed; else the syncer wakes the preallocator later. It returns false if there is
// nothing to seal yet, or the log is closing.
func (l *Log) sealNext() bool {
	l.mu.Lock()
	var s *segmentFile
	waiting := len(l.mu.sealing)
	if waiting > 0 {
		s = l.mu.sealing[0]
	}
	l.mu.Unlock()
	if s == nil {
		return false
	}
	if waiting <= maxUnsealed {
		l.sealAfter.Store(uint64(s.lastLSN())) // before the look: the syncer may be done in between
		if changed, err := l.requestSync(s.lastLSN()); changed != nil || err != nil {
			return false
		}
	} else if l.SyncTo(l.backgroundCtx, s.lastLSN()) != nil {
		return false
	}
	l.sealAfter.Store(0)
	err := l.seal(s)
	if l.footerPending = errors.Is(err, ErrFull); l.footerPending {
		return l.deleteSpare()
	}
	if err != nil {
		l.fail(err)
		return false
	}
	l.mu.Lock()
	l.mu.sealing = l.mu.sealing[1:]
	l.mu.Unlock()
	return true
}

// seal writes the footer of a full segment to the end of its file, where appends left room for it. The syncer is done with the
// file, so if this sync fails the preallocator is the one to see it.
func (l *Log) seal(s *segmentFile) error {
	return l.writeFooter(s, s.mapping.Bytes(), s.footerAt(), false)
}

func (s *segmentFile) setCount() int {
	if sets := s.sets.Load(); sets != nil {
		return len(*sets)
	}
	return 0
}

// writeFooter writes and syncs footer and trailer, lets readers find records through them and closes
// the file. After ErrFull it may be tried again.
func (l *Log) writeFooter(s *segmentFile, mapped []byte, at int64, closed bool) error {
	summary := s.summary()
	summary.Synced, summary.Closed = summary.Last, closed
	var sets []uint32
	if known := s.sets.Load(); known != nil {
		sets = *known
	}
	bytes := segment.AppendFooter(nil, summary, s.places.Load().offsets, sets, at)
	if err := l.disk.writeFull(s.file, bytes, at); noRoom(err) {
		return full(err)
	} else if err != nil {
		return err
	}
	if err := l.disk.sync(s.file); err != nil {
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
	l.markRead(s)
	if err := s.file.Close(); err != nil {
		return fmt.Errorf("close %s: %w", s.path, err)
	}
	return nil
}
