package wal

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// What the log does when the file system has no room for a write.
//
// On ext4 and XFS, overwriting a block that a file has needs no new block. It does on a file system that copies on write
// (btrfs), that compresses, or that has promised more than it has. And an old-generation file always grows. So a write that
// fails for want of room is no failure of the disk. Whatever it left in the file does not count, and the caller tries again.
//
// Spares are deleted to make room for such writes. The last one is for vital batches and for compaction, which free space.

// sealAgain is how long the preallocator waits before it retries a footer that found no room.
const sealAgain = 500 * time.Millisecond

// full marks an error as ErrFull. It must not be used for a failed sync: after that the disk's contents are unknown.
func full(cause error) error { return fmt.Errorf("%w: %w", ErrFull, cause) }

// asFull marks an error as ErrFull if it says that there is no room.
func asFull(err error) error {
	if noRoom(err) {
		return full(err)
	}
	return err
}

// writeBatchLocked writes a batch to the end of the active segment, or returns ErrFull.
func (l *Log) writeBatchLocked(batch []byte, at int64, vital bool) error {
	for {
		written := 0
		err := l.eraseFailedLocked(at + int64(len(batch)))
		if err == nil {
			written, err = l.disk.write(l.mu.active.file, batch, at)
		}
		if err == nil {
			return nil
		}
		l.mu.failedEnd = max(l.mu.failedEnd, at+int64(written))
		if !noRoom(err) {
			return l.stopLocked(err)
		}
		if !noSpace(err) || !l.deleteSpareLocked(reserveFor(vital)) {
			return full(err)
		}
	}
}

// eraseFailedLocked overwrites with zeros what failed writes left in the active segment, from an offset on. It may contain sound
// records whose numbers were given out again. Behind a batch that is damaged later they could be taken for the real ones.
func (l *Log) eraseFailedLocked(from int64) error {
	for at := from; at < l.mu.failedEnd; at += int64(len(zeros)) {
		if err := l.disk.writeFull(l.mu.active.file, zeros[:min(int64(len(zeros)), l.mu.failedEnd-at)], at); err != nil {
			return err
		}
	}
	l.mu.failedEnd = min(l.mu.failedEnd, from)
	return nil
}

// noSpace is noRoom for disk space alone, which deleting files can free.
func noSpace(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

func reserveFor(vital bool) int {
	if vital {
		return 0
	}
	return readyReserve
}

// errSpareDeleted keeps the preallocator from making a new spare at once, which would take the freed space again. It tries when
// an append needs one, or when a file is retired.
var errSpareDeleted = fmt.Errorf("spare segment was deleted to free disk space: %w", unix.ENOSPC)

// deleteSpareLocked deletes a spare to free its blocks, unless only keep spares are left. If it was the reserve, its successor may
// go below Config.KeepFree.
func (l *Log) deleteSpareLocked(keep int) bool {
	left := len(l.mu.spares) + len(l.mu.recycled) - 1
	if left < keep {
		return false
	}
	path := ""
	if n := len(l.mu.recycled); n > 0 {
		path, l.mu.recycled = l.mu.recycled[n-1], l.mu.recycled[:n-1]
	} else {
		s := l.mu.spares[left]
		path, l.mu.spares = s.path, l.mu.spares[:left]
		s.mapping.Release()
		s.file.Close()
	}
	l.mu.spareErr = errSpareDeleted
	if left < readyReserve {
		l.mu.reserveOwed, l.mu.reserveInUse = true, true
	}
	return os.Remove(path) == nil
}

// SetKeepFree changes Config.KeepFree while the log is open. Space that is taken already stays so.
func (l *Log) SetKeepFree(bytes uint64) { l.keepFree.Store(bytes) }

// replacesReserve reports whether the next new spare takes the place of a deleted reserve.
func (l *Log) replacesReserve() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.reserveOwed && len(l.mu.spares)+len(l.mu.recycled) < readyReserve
}

// deleteSpare is deleteSpareLocked for work that frees space itself: it may take the reserve.
func (l *Log) deleteSpare() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deleteSpareLocked(0)
}

// createOld creates the file that a compaction writes.
func (l *Log) createOld(path string) (*os.File, error) {
	for {
		file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o640)
		if noSpace(err) && l.deleteSpare() {
			continue
		}
		return file, err
	}
}

// writeOld appends to an old-generation file, which has size bytes. The file will replace larger ones. So it may go below
// Config.KeepFree by the size of a segment, and use up the reserve, which the replaced files fill again. Beyond that others would
// lack the space meanwhile.
func (l *Log) writeOld(file *os.File, p []byte, size int64) error {
	if keep := l.keepFree.Load(); keep > 0 && size+int64(len(p)) > l.cfg.SegmentSize {
		free, err := l.disk.Free(l.cfg.Dir)
		if err != nil {
			return err
		}
		if needed := keep + uint64(len(p)); free < needed {
			return fmt.Errorf("%d bytes are free, %d needed: %w", free, needed, unix.ENOSPC)
		}
	}
	for {
		err := l.disk.writeFull(file, p, size)
		if !noSpace(err) || !l.deleteSpare() {
			return err
		}
	}
}
