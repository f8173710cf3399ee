package wal

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
)

// sparePool owns the files that can become segments, and with them the rules for a full disk.
//
// Only consumers can free space, and their acks are records too. So the pool keeps a reserve that only vital batches may use: acks,
// deletions and other records that lead to retired files. Publishes get ErrFull first. These invariants hold:
//
//   - Other batches take a spare only while readyReserve more are left.
//   - Once the reserve has become the active segment, or was deleted for its blocks, only vital batches are admitted until there is
//     a spare again.
//   - A file is in one place: ready, recycled, prepared for a snapshot, or in the log. Numbers in spares' names are not reused.
//
// The reserve is a whole file, because a limit on free bytes alone would not keep other programs from taking them. The pool has no lock
// of its own: a rotation must take a spare and activate it in one step, and releases the log's mu only to wait.
type sparePool struct {
	log *Log // immutable

	keepFree    atomic.Uint64 // Config.KeepFree, which may change
	deleting    atomic.Int64  // files that have left surplus, and may still exist
	throttledAt atomic.Int64  // when Tight was last called, in ms

	// Guarded by the log's mu.
	ready        []*spare
	recycled     []string      // paths of retired files that must be wiped first
	surplus      []string      // paths of retired files that Retire is about to delete
	next         uint64        // number of the next spare file
	needed       int64         // least size that the newest segment needed
	wanted       int64         // size of the spare that an append waits for, or 0
	err          error         // why the last attempt to make a spare failed; nil allows another
	reserveInUse bool          // only vital batches are admitted
	reserveOwed  bool          // a reserve file was deleted; its successor may go below Config.KeepFree
	adoptsVital  bool          // a vital entry waits for a spare
	room         sync.Cond     // signalled when a spare is ready or could not be made, and when the log stops
	roomChanged  chan struct{} // closed when room is signalled; made on demand

	// Owned by the preallocator's goroutine.
	allocated    int             // files since Start
	wiped        map[string]bool // the found spares that need no wipe, until they are taken
	reportedFull int64           // when the full disk was last logged, in ms; 0 is never
}

func (sp *sparePool) init(l *Log) {
	sp.log, sp.room.L = l, &l.mu
	sp.keepFree.Store(l.cfg.KeepFree)
}

// SetKeepFree changes Config.KeepFree while the log is open. It frees no space that is already in use.
func (l *Log) SetKeepFree(bytes uint64) { l.spares.keepFree.Store(bytes) }

// admitsLocked reports whether a batch may use the active segment. If not, it has waited with the lock released, and the caller must
// check everything again.
func (sp *sparePool) admitsLocked(vital bool) (bool, error) {
	if !sp.reserveInUse || vital {
		return true, nil
	}
	if size := sp.log.cfg.SegmentSize; !sp.hasLocked(size, readyReserve-1) {
		return false, sp.awaitLocked(size, readyReserve-1)
	}
	sp.reserveInUse = false
	return true, nil
}

// rotatedLocked notes whether a batch's rotation has taken or deleted the reserve.
func (sp *sparePool) rotatedLocked(vital bool) {
	sp.reserveInUse = sp.reserveInUse || vital && sp.err != nil && len(sp.ready) < readyReserve
}

// scarceLocked reports whether the disk has room for no file but the reserve.
func (sp *sparePool) scarceLocked() bool {
	return sp.err != nil && !sp.hasLocked(sp.log.cfg.SegmentSize, readyReserve)
}

// NearReserve reports whether a vital batch may have to use the reserve, because the disk had no room for another file.
func (l *Log) NearReserve() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.spares.reserveInUse || l.spares.scarceLocked()
}

func (sp *sparePool) putBackLocked(s *spare) { sp.ready = append(sp.ready, s) }

// skipName keeps the pool from using the number of a file that Open has found.
func (sp *sparePool) skipName(number uint64) { sp.next = max(sp.next, number+1) }

// nextName returns an unused path for a spare.
func (sp *sparePool) nextName() string {
	sp.log.mu.Lock()
	defer sp.log.mu.Unlock()
	sp.next++
	return sp.log.file(spareName(sp.next - 1))
}

// recycle offers a retired file that no reader can see, and reports whether the pool has taken it.
func (sp *sparePool) recycle(path string) bool {
	sp.log.mu.Lock()
	defer sp.log.mu.Unlock()
	if len(sp.ready)+len(sp.recycled) >= sp.limit() {
		return false
	}
	sp.recycled, sp.err = append(sp.recycled, path), nil
	wake(sp.log.wakePreallocator)
	return true
}

// deleteLater leaves a retired file to deleteSurplus. The path may be empty.
func (sp *sparePool) deleteLater(path string) {
	sp.log.mu.Lock()
	defer sp.log.mu.Unlock()
	if path != "" {
		sp.surplus = append(sp.surplus, path)
	}
}

// deleteSurplus deletes retired files, with rests in between unless the disk is full. A file system may discard their blocks, and syncs
// wait for that. The files have the names of spares, so a start finds those that a crash leaves.
func (sp *sparePool) deleteSurplus() (err error) {
	sp.log.mu.Lock()
	paths := sp.surplus
	sp.surplus = nil
	sp.deleting.Add(int64(len(paths)))
	defer sp.deleting.Add(-int64(len(paths)))
	sp.log.mu.Unlock()
	job := sp.log.Sharing.device.NewJob()
	job.KeepsUp, job.Hurry = true, func() bool {
		sp.log.mu.Lock()
		defer sp.log.mu.Unlock()
		return sp.err != nil || sp.log.mu.closed
	}
	for i, path := range paths {
		if i > 0 {
			job.End(sp.log.cfg.SegmentSize)
		}
		err = errors.Join(err, os.Remove(path))
	}
	return err
}

func (sp *sparePool) usageLocked() (files int, bytes int64) {
	for _, s := range sp.ready {
		bytes += s.size
	}
	return len(sp.ready) + len(sp.recycled), bytes + int64(len(sp.recycled))*sp.log.cfg.SegmentSize
}

// close closes the spares, and leaves their files for the next start.
func (sp *sparePool) close() {
	for _, s := range sp.ready {
		s.mapping.Release()
		s.file.Close()
	}
	sp.ready = nil
}

// spare is a file that can become a segment: its blocks are reserved, its header page is zero, and it is mapped.
type spare struct {
	path    string
	size    int64
	file    *os.File
	mapping *segment.Mapping

	unwrittenFrom int64 // see firstUnwritten
	used          bool  // it may have records from an earlier use
}

// discard deletes an unneeded spare. If that fails, the next start finds the file.
func (s *spare) discard() {
	s.mapping.Release()
	s.file.Close()
	_ = os.Remove(s.path)
}

// takeLocked takes a spare of at least size bytes if there are more than reserve of them, else it returns nil. A larger spare
// was made for one large batch, which must get it: there is no reserve of these.
func (sp *sparePool) takeLocked(size int64, reserve int) *spare {
	if !sp.hasLocked(size, reserve) {
		return nil
	}
	i := slices.IndexFunc(sp.ready, func(s *spare) bool { return sp.serves(s, size) })
	s := sp.ready[i]
	sp.ready = slices.Delete(sp.ready, i, i+1)
	wake(sp.log.wakePreallocator)
	return s
}

func (sp *sparePool) hasLocked(size int64, reserve int) bool {
	if size > sp.log.cfg.SegmentSize {
		reserve = 0
	}
	n := 0
	for _, s := range sp.ready {
		if sp.serves(s, size) {
			n++
		}
	}
	return n > reserve
}

func (sp *sparePool) serves(s *spare, size int64) bool {
	return s.size == size || s.size > size && size > sp.log.cfg.SegmentSize
}

// awaitLocked wakes the preallocator and waits until there are more than reserve spares, or making one has failed.
func (sp *sparePool) awaitLocked(size int64, reserve int) error {
	sp.wanted = max(sp.wanted, size)
	sp.err = nil
	wake(sp.log.wakePreallocator)
	before := sp.log.mu.active
	sp.log.Sharing.awaitingFile.Add(1)
	defer sp.log.Sharing.awaitingFile.Add(-1)
	for {
		switch {
		case sp.log.mu.stopped != nil:
			return sp.log.mu.stopped
		case sp.log.mu.closed:
			return ErrClosed
		case sp.log.mu.active != before || sp.hasLocked(size, reserve):
			return nil
		case sp.err != nil:
			return fmt.Errorf("%w: %w", ErrFull, sp.err)
		case size > max(sp.wanted, sp.log.cfg.SegmentSize):
			// A large spare is made only on request. A failure has dropped that request, and err was cleared before this goroutine saw it.
			sp.wanted = size
			wake(sp.log.wakePreallocator)
		}
		sp.room.Wait()
	}
}

// limit returns how many spares are kept. Deleting a file can stall the disk for tens of milliseconds, so while heavy publishers
// are throttled for light ones, the log keeps more. Those publishers soon use them.
func (sp *sparePool) limit() int {
	if sp.throttled() {
		return maxSpares + gentleSpares
	}
	return maxSpares
}

// takeToAdoptLocked takes a spare, and waits for one if necessary. The follower needs its reserve to become leader, so only a vital
// entry takes that. If there is no reserve, or it is too small, such an entry gets a new spare even below Config.KeepFree.
func (sp *sparePool) takeToAdoptLocked(size int64, vital bool) (*spare, error) {
	sp.adoptsVital = vital
	defer func() { sp.adoptsVital = false }()
	for {
		if ready := sp.takeLocked(size, reserveFor(vital)); ready != nil {
			return ready, nil
		}
		if err := sp.awaitLocked(size, reserveFor(vital)); err != nil {
			return nil, err
		}
	}
}

// takeForSnapshot returns a spare with room for a topology snapshot and the records behind it, or nil if there is none.
func (sp *sparePool) takeForSnapshot(snapshot *segment.Batch) *spare {
	sp.log.mu.Lock()
	ready, size, recycled, number := sp.planForSnapshotLocked(snapshotRoom(snapshot))
	sp.log.mu.Unlock()
	if ready != nil || size == 0 {
		return ready
	}
	ready, err := sp.create(size, recycled, number)
	if err != nil && !noRoom(err) && sp.log.backgroundCtx.Err() == nil {
		sp.log.fail(err)
	}
	return ready
}

// planForSnapshotLocked returns a spare for a topology snapshot of this size. Without one it returns what to make, as
// sparePool.planLocked does.
func (sp *sparePool) planForSnapshotLocked(bytes int64) (ready *spare, size int64, recycled string, number uint64) {
	switch {
	case sp.wanted > sp.log.cfg.SegmentSize: // an append waits for another one
		return nil, 0, "", 0
	case bytes <= sp.log.cfg.SegmentSize/2:
		if ready = sp.takeLocked(sp.log.cfg.SegmentSize, readyReserve); ready == nil {
			// Appends may take each as soon as it is made. The next is not for them.
			size, recycled, number = sp.planLocked(readySpares)
		}
		return ready, size, recycled, number
	}
	number = sp.next
	sp.next++
	size = bytes + bytes/2 + sp.log.cfg.SegmentSize // with room for what has changed since
	return nil, (size + segment.HeaderSize - 1) &^ (segment.HeaderSize - 1), "", number
}
