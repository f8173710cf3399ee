package wal

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// What the log does when the file system has no room for a write.
//
// On ext4 and XFS, overwriting a block that a file has needs no new block. It does on a file system that copies on write
// (btrfs), that compresses, or that has promised more than it has. And an old-generation file always grows. So a write that
// fails for want of room is no failure of the disk. Whatever it left in the file does not count, and the caller tries again.
//
// Spares are deleted to make room for such writes. The last one is for vital batches and for compaction, which free space.

// full marks an error as ErrFull. It must not be used for a failed sync: after that the disk's contents are unknown.
func full(cause error) error { return fmt.Errorf("%w: %w", ErrFull, cause) }

// asFull marks an error as ErrFull if it says that there is no room.
func asFull(err error) error {
	if noRoom(err) {
		return full(err)
	}
	return err
}

// noSpace is noRoom for disk space alone, which deleting files can free.
func noSpace(err error) bool { return platform.IsDiskFull(err) }

func reserveFor(vital bool) int {
	if vital {
		return 0
	}
	return readyReserve
}

// errSpareDeleted keeps the preallocator from making a new spare at once, which would take the freed space again. It tries when
// an append needs one, or when a file is retired.
var errSpareDeleted = fmt.Errorf("spare segment was deleted to free disk space: %w", unix.ENOSPC)

// deleteOneLocked deletes a spare to free its blocks, unless only keep spares are left. If it was the reserve, its successor may
// go below Config.KeepFree.
func (sp *sparePool) deleteOneLocked(keep int) bool {
	left := len(sp.ready) + len(sp.recycled) - 1
	if left < keep {
		return false
	}
	path := ""
	if n := len(sp.recycled); n > 0 {
		path, sp.recycled = sp.recycled[n-1], sp.recycled[:n-1]
	} else {
		s := sp.ready[left]
		path, sp.ready = s.path, sp.ready[:left]
		s.mapping.Release()
		s.file.Close()
	}
	sp.err = errSpareDeleted
	if left < readyReserve {
		sp.reserveOwed, sp.reserveInUse = true, true
	}
	return os.Remove(path) == nil
}

// ignoresKeepFree reports whether the next new spare is for a vital entry, or takes the place of a deleted reserve.
func (sp *sparePool) ignoresKeepFree() bool {
	sp.log.mu.Lock()
	defer sp.log.mu.Unlock()
	return sp.adoptsVital || sp.reserveOwed && len(sp.ready)+len(sp.recycled) < readyReserve
}

// deleteOne is deleteOneLocked for work that frees space itself: it may take the reserve.
func (sp *sparePool) deleteOne() bool {
	sp.log.mu.Lock()
	defer sp.log.mu.Unlock()
	return sp.deleteOneLocked(0)
}

// createOld creates the file that a compaction writes.
func (sp *sparePool) createOld(path string) (*os.File, error) {
	for {
		file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o640)
		if noSpace(err) && sp.deleteOne() {
			continue
		}
		return file, err
	}
}

// writeOld appends to an old-generation file, which has size bytes. The file will replace larger ones. So it may go below
// Config.KeepFree by the size of a segment, and use up the reserve, which the replaced files fill again. Beyond that others would
// lack the space meanwhile.
func (sp *sparePool) writeOld(file *os.File, p []byte, size int64) error {
	if keep := sp.keepFree.Load(); keep > 0 && size+int64(len(p)) > sp.log.cfg.SegmentSize {
		free, err := sp.log.disk.Free(sp.log.cfg.Dir)
		if err != nil {
			return err
		}
		if needed := keep + uint64(len(p)); free < needed {
			return fmt.Errorf("%d bytes are free, %d needed: %w", free, needed, unix.ENOSPC)
		}
	}
	for {
		err := sp.log.disk.writeFull(file, p, size)
		if !noSpace(err) || !sp.deleteOne() {
			return err
		}
	}
}

// giveWayToQuota follows a failed allocation. Under a quota, the log learns only then how little is free. It deletes the spares that it
// would not have made, since they could keep the free space below Config.KeepFree for good.
func (sp *sparePool) giveWayToQuota(err error, size int64) {
	sp.log.disk.noteRefusal(err, size)
	if !noSpace(err) || sp.log.disk.Refused == nil {
		return
	}
	for deleted := true; deleted; {
		if free, err := sp.log.disk.Free(sp.log.cfg.Dir); err != nil || free >= sp.keepFree.Load() {
			return
		}
		sp.log.mu.Lock()
		deleted = sp.deleteOneLocked(readyReserve + 1)
		sp.log.mu.Unlock()
	}
}
