package wal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/segment"
)

const (
	readyReserve = 1                // spares kept for vital batches while the disk is full
	readySpares  = readyReserve + 2 // kept ready for rotation
	maxSpares    = readySpares + 2  // with those waiting to be wiped; what Retire frees beyond is deleted

	// While heavy publishers are throttled (see Tight), fewer files are deleted.
	gentleSpares = 4           // see sparePool.limit
	gentleFor    = time.Second // after it was asked

	// fullReports is the time between two lines in the log. At the limit of space or descriptors there is room now and then.
	fullReports = time.Minute
)

// preallocate is the preallocator's goroutine. It makes spares and seals full segments, in turns. Appends may use up spares as
// fast as they are made, and still need sealing to go on: only sealed segments can be compacted or retired, and a retired one
// becomes a spare.
func (l *Log) preallocate() {
	for {
		select {
		case done := <-l.Eraser.requests:
			done <- l.spares.dropUsed()
		default:
		}
		made := l.spares.add(readyReserve) || l.spares.addStartReserve() || l.spares.add(readyReserve+1)
		sealed := l.sealer.sealNext()
		prepared := l.snapshots.prepareSegment() // though appends may use up spares as fast as they are made
		if made || sealed || prepared || l.spares.add(readySpares) {
			if l.backgroundCtx.Err() == nil {
				continue
			}
			return
		}
		select {
		case done := <-l.Eraser.requests:
			done <- l.spares.dropUsed()
		case <-l.sealer.retry():
		case <-l.wakePreallocator:
		case <-l.backgroundCtx.Done():
			return
		}
	}
}

// add makes one spare if there are fewer than enough, and reports whether it did. On a full disk it gives up, and the next
// rotation that finds no spare tries again: so the log notices when there is room. Any other failure stops the log, for an
// append that waits for the spare would be refused for ever.
func (sp *sparePool) add(enough int) bool {
	sp.log.mu.Lock()
	size, recycled, number := sp.planLocked(enough)
	sp.log.mu.Unlock()
	if size == 0 {
		return false
	}
	ready, err := sp.create(size, recycled, number)
	if err != nil && !noRoom(err) && !errors.Is(err, context.Canceled) { // which is Close's
		sp.log.fail(err)
	}
	sp.log.mu.Lock()
	defer sp.log.mu.Unlock()
	switch {
	case err != nil:
		sp.err, sp.wanted = err, 0
		if noRoom(err) && sp.log.mu.active != nil && len(sp.ready)+len(sp.recycled) < readyReserve {
			sp.reserveInUse = true // a start has used the last spare: the rest of that segment is for vital batches
		}
		if now := sp.log.cfg.Now(); noRoom(err) && (sp.reportedFull == 0 || now-sp.reportedFull >= fullReports.Milliseconds()) {
			sp.reportedFull = now
			sp.log.logger.Warn("no disk space for another segment; writes will block when the current one is full", "cause", err)
		}
	case ready != nil:
		sp.ready = append(sp.ready, ready)
		sp.adoptsVital = false // or further spares would go below Config.KeepFree before the adopter wakes
		sp.reserveOwed = sp.reserveOwed && len(sp.ready) < readyReserve
		if ready.size >= sp.wanted {
			sp.wanted = 0
		}
	}
	sp.signalRoomLocked()
	return err == nil
}

// planLocked says which spare to make. size 0 means none. It is made from the recycled file, or without one as a new file
// with that number.
func (sp *sparePool) planLocked(enough int) (size int64, recycled string, number uint64) {
	standard := 0
	for _, s := range sp.ready {
		if s.size == sp.log.cfg.SegmentSize {
			standard++
		}
	}
	switch {
	case sp.wanted > sp.log.cfg.SegmentSize:
		size = sp.wanted
	case standard < enough && (sp.err == nil || sp.wanted > 0):
		size = sp.log.cfg.SegmentSize
	default:
		return 0, "", 0
	}
	if n := len(sp.recycled); n > 0 && size == sp.log.cfg.SegmentSize {
		recycled, sp.recycled = sp.recycled[n-1], sp.recycled[:n-1]
		return size, recycled, 0
	}
	number = sp.next
	sp.next++
	return size, "", number
}

// create wipes a recycled file or makes a new one. It returns nil if the recycled file is gone. One that has the wrong size,
// or must not be overwritten, is deleted, and nil returned too.
func (sp *sparePool) create(size int64, recycled string, number uint64) (*spare, error) {
	path, flags := recycled, os.O_RDWR
	if recycled == "" {
		path, flags = sp.log.file(spareName(number)), os.O_RDWR|os.O_CREATE|os.O_EXCL
	}
	file, err := os.OpenFile(path, flags, 0o640)
	if recycled != "" && errors.Is(err, fs.ErrNotExist) {
		return nil, nil // space was freed meanwhile
	}
	if err != nil {
		if recycled != "" && noRoom(err) { // for a descriptor; the file is as good as before
			sp.log.mu.Lock()
			sp.recycled = append(sp.recycled, recycled)
			sp.log.mu.Unlock()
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
		if err := sp.checkFreeSpace(size); err != nil {
			return discard(err)
		}
		sp.log.pages.uncacheConsumed(size)
		job := sp.newJob()
		rest := func(written int64) error { job.End(written); return sp.log.backgroundCtx.Err() }
		if err := sp.log.disk.Allocate(file, size, rest); err != nil {
			defer sp.giveWayToQuota(err, size) // once the file has given its blocks back
			return discard(err)
		}
		sp.allocated++
	} else {
		// Under another name the file may be part of a copy (CopyTo). It cannot get one from now on: its name as a file
		// of the log is gone, and CopyTo does not copy spares.
		if info, err := file.Stat(); err != nil || info.Size() != size || !mayOverwrite(info) {
			if err == nil && wasSent(info) && !hasOtherNames(info) {
				sp.oweReserve()
			}
			return discard(err)
		}
		if sp.wiped[path] {
			delete(sp.wiped, path)
		} else if err := sp.wipe(file); err != nil {
			if noSpace(err) {
				sp.oweReserve()
				err = nil
			}
			return discard(err)
		}
	}
	mapping, err := segment.Map(file, size)
	if err != nil {
		return discard(err)
	}
	return &spare{path: path, size: size, file: file, mapping: mapping, unwrittenFrom: firstUnwritten(file, size), used: recycled != ""}, nil
}

// oweReserve is called when a recycled file is deleted. If it was to become the reserve, the next spare may take its blocks.
func (sp *sparePool) oweReserve() {
	sp.log.mu.Lock()
	defer sp.log.mu.Unlock()
	sp.reserveOwed = true
}

func hasOtherNames(info os.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink > 1
}

// newJob returns a job for writing to a spare. It does not rest while a spare is needed soon: when an append waits for one, or the active
// segment is half full and no spare is ready.
func (sp *sparePool) newJob() *pace.Job {
	job := sp.log.Sharing.device.NewJob()
	job.KeepsUp, job.Hurry = true, func() bool {
		sp.log.mu.Lock()
		defer sp.log.mu.Unlock()
		active := sp.log.mu.active
		return sp.wanted > 0 || active == nil ||
			active.end.Load() > active.size/2 && !sp.hasLocked(sp.log.cfg.SegmentSize, readyReserve)
	}
	return job
}

// checkFreeSpace fails like a full disk if a new file of this size would leave less free than Config.KeepFree. The first segment
// of a run, the reserve and the spare for a vital [Entry] are made in any case: without them consumers could not drain anything.
// The same goes for a reserve file that was deleted to make room: its successor takes no more than it gave.
func (sp *sparePool) checkFreeSpace(size int64) error {
	keep := sp.keepFree.Load()
	if keep == 0 || sp.allocated <= readyReserve || sp.ignoresKeepFree() {
		return nil
	}
	free, err := sp.log.disk.Free(sp.log.cfg.Dir)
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
func (sp *sparePool) wipe(file *os.File) error {
	if err := sp.log.disk.sync(sp.log.dir); err != nil {
		sp.log.fail(err) // whatever the reason: the names of other files may be lost with this one
		return err
	}
	if err := sp.log.disk.writeFull(file, make([]byte, segment.HeaderSize), 0); err != nil {
		return err
	}
	return sp.log.disk.sync(file)
}

// dropUsed deletes all spares that have been segments, for the preallocator to make new ones. Those may take the freed blocks even on a
// full disk, as far as they are the reserve.
func (sp *sparePool) dropUsed() (err error) {
	l := sp.log
	l.mu.Lock()
	l.snapshots.dropPreparedLocked()
	var used []*spare
	sp.ready = slices.DeleteFunc(sp.ready, func(s *spare) bool {
		if s.used {
			used = append(used, s)
		}
		return s.used
	})
	paths := slices.Concat(sp.recycled, sp.surplus)
	if sp.recycled, sp.surplus = nil, nil; len(used)+len(paths) > 0 {
		sp.reserveOwed, sp.err = len(sp.ready) < readyReserve, nil
	}
	if l.adopter.resuming.Load() || sp.deleting.Load() > 0 {
		err = ErrBusy
	}
	l.mu.Unlock()
	for _, s := range used {
		s.mapping.Release()
		s.file.Close()
		paths = append(paths, s.path)
	}
	for _, path := range paths {
		if failed := os.Remove(path); !errors.Is(failed, os.ErrNotExist) {
			err = errors.Join(err, failed)
		}
	}
	return err
}
