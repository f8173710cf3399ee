package wal

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// spare is a file that can become a segment: its blocks are reserved, its header page is zero, and it is mapped.
type spare struct {
	path    string
	size    int64
	file    *os.File
	mapping *segment.Mapping

	unwrittenFrom int64 // see firstUnwritten
}

// EndSegment tries to begin a new segment, with a topology snapshot, if a record is in the active one. It does nothing in a replica.
// The caller must hold no lock that forbids an append.
func (l *Log) EndSegment(record segment.LSN) error {
	l.mu.Lock()
	s := l.mu.active
	if l.isReplica() || s == nil || s.base > record {
		l.mu.Unlock()
		return nil
	}
	l.mu.snapshotAt = l.Written() - snapshotShare*l.mu.snapshotBytes // so that one is due
	l.mu.Unlock()
	return l.rotateFrom(s)
}

// rotateLocked begins a new segment with room for b and for all route sets of b. If it had to wait for a spare it returns
// without a new segment: the lock was released meanwhile, and the caller checks everything again.
func (l *Log) rotateLocked(b *segment.Batch) error {
	l.collectDefinitionsLocked(b, nil)
	need := segment.HeaderSize + l.spaceLocked(nil, b)
	snapshot, prepared := l.nextSnapshotLocked(need)
	for _, part := range snapshot {
		if err := part.Err(); err != nil {
			return fmt.Errorf("topology snapshot: %w", err)
		}
	}
	need += snapshotRoom(snapshot...)
	vital := b == nil || b.Vital
	size, reserve := l.sizeLocked(need, vital), reserveFor(vital)
	if active := l.mu.active; active != nil && l.mu.failedEnd > active.end.Load() {
		if err := l.writeBatchLocked(nil, active.end.Load(), vital); err != nil {
			return err
		}
	}
	ready := l.takeFileLocked(prepared, size, reserve)
	if ready == nil {
		// The lock is released while we wait. Appends made meanwhile are not in the topology snapshot made above, so the
		// caller starts over.
		return l.awaitSpareLocked(size, reserve)
	}
	if err := l.finishRunLocked(); err != nil {
		l.mu.spares = append(l.mu.spares, ready)
		return err
	}
	if err := l.activateLocked(ready, l.cfg.Catalogue != nil && snapshot == nil); noRoom(err) {
		l.mu.spares = append(l.mu.spares, ready)
		if err := l.closeWindowsLocked(l.mu.active); err != nil { // they would overlap those of the segment's next run
			return err
		}
		if !noSpace(err) || !l.deleteSpareLocked(reserve+1) {
			return full(err)
		}
		return nil
	} else if err != nil {
		ready.mapping.Release()
		ready.file.Close()
		return l.stopLocked(err)
	}
	if l.cfg.OnSegment != nil {
		l.cfg.OnSegment()
	}
	if snapshot == nil {
		return nil
	}
	l.mu.active.snapshotEnd = snapshotIncomplete
	l.mu.snapshotBytes, l.mu.unwrittenSnapshot, l.mu.snapshotOverdue, l.mu.prewritten = 0, snapshot, false, nil
	if prepared != nil {
		l.mu.prewritten = prepared.snapshot
	}
	err := l.writeSnapshotLocked(vital)
	if b == nil && errors.Is(err, ErrFull) {
		return nil // a start: the first append writes the rest
	}
	return err
}

// snapshotIncomplete is the snapshotEnd of a segment whose topology snapshot is not complete. No record number is that large.
const snapshotIncomplete = segment.LSN(1 << 62)

// writeSnapshotLocked writes the missing parts of the active segment's topology snapshot. On a full disk it may write only some of
// them. No other batch is written before the snapshot is complete, so nothing can change the topology meanwhile.
func (l *Log) writeSnapshotLocked(vital bool) error {
	if len(l.mu.unwrittenSnapshot) == 0 {
		return nil
	}
	for ; len(l.mu.unwrittenSnapshot) > 0; l.mu.unwrittenSnapshot = l.mu.unwrittenSnapshot[1:] {
		part := l.mu.unwrittenSnapshot[0]
		if part.Count() == 0 {
			continue
		}
		if _, err := l.writeLocked(part, vital); err != nil {
			return err
		}
		l.mu.snapshotBytes += int64(part.Len())
	}
	l.mu.active.snapshotEnd, l.mu.snapshotAt = l.Last(), l.Written()
	l.mu.unwrittenSnapshot, l.mu.prewritten = nil, nil // their memory is not the log's to keep
	return nil
}

const snapshotShare = 32 // topology snapshots take at most one byte in 32

// snapshotDueLocked reports whether the next segment should begin with a topology snapshot, when written is the number of bytes
// appended by then. The first segment after a start does. Later ones do as long as snapshots are a small share of the log. A file
// with the newest snapshot, and all files behind it, are kept until there is another (see Retire).
func (l *Log) snapshotDueLocked(written int64) bool {
	return l.cfg.Catalogue != nil && (l.mu.active == nil || written-l.mu.snapshotAt >= snapshotShare*l.mu.snapshotBytes)
}

// activateLocked writes the header, gives the file its name and makes it the active segment. continues says that it will not
// begin with a topology snapshot. Nothing is synced here: the syncer syncs file and directory before it declares any record of
// the segment synced. After an error the file is a spare as before.
func (l *Log) activateLocked(ready *spare, continues bool) error {
	base := l.Last() + 1
	l.mu.epoch = newEpoch(l.mu.epoch>>32 + 1)
	l.tickLocked()
	l.mu.header = segment.AppendHeader(l.mu.header[:0], segment.Header{
		Shard: l.cfg.Shard, Required: l.requiredFeatures(continues), Epoch: l.mu.epoch, Base: base, Created: l.mu.timeMs, FileSize: ready.size,
	})
	s := &segmentFile{
		path: l.file(segmentName(base)), base: base, epoch: l.mu.epoch, size: ready.size,
		continues: continues, mapping: ready.mapping, logger: l.logger, file: ready.file,
	}
	s.places.Store(&places{offsets: segment.NewOffsets(ready.size)})
	s.end.Store(segment.HeaderSize)
	s.last.Store(uint64(base) - 1)
	s.minTime.Store(l.mu.timeMs)
	s.maxTime.Store(l.mu.timeMs)
	err := l.disk.writeFull(ready.file, l.mu.header, 0)
	if err == nil {
		err = l.renameLocked(ready.path, s.path)
	}
	if err != nil {
		return fmt.Errorf("begin segment at record %d: %w", base, err)
	}
	list := slices.Clone(l.list())
	if old := l.mu.active; old != nil && old.lastLSN() < old.base {
		// The old segment is empty, so the new one begins with the same record, and the rename has just taken its name. No
		// reader, syncer or preallocator uses it.
		list = list[:len(list)-1]
		old.mapping.Release()
		old.file.Close()
	} else if old != nil {
		l.mu.sealing = append(l.mu.sealing, old)
	}
	l.mu.active, l.mu.failedEnd, l.mu.wholeBlocks, l.mu.unwrittenFrom = s, 0, segment.HeaderSize, ready.unwrittenFrom
	clear(l.mu.sets)
	list = append(list, s)
	l.segments.Store(&list)
	wake(l.wakePreallocator)
	return nil
}

// takeSpareLocked takes a spare of at least size bytes if there are more than reserve of them, else it returns nil. A larger spare
// was made for one large batch, which must get it: there is no reserve of these.
func (l *Log) takeSpareLocked(size int64, reserve int) *spare {
	if !l.hasSpareLocked(size, reserve) {
		return nil
	}
	i := slices.IndexFunc(l.mu.spares, func(s *spare) bool { return l.serves(s, size) })
	s := l.mu.spares[i]
	l.mu.spares = slices.Delete(l.mu.spares, i, i+1)
	wake(l.wakePreallocator)
	return s
}

func (l *Log) hasSpareLocked(size int64, reserve int) bool {
	if size > l.cfg.SegmentSize {
		reserve = 0
	}
	n := 0
	for _, s := range l.mu.spares {
		if l.serves(s, size) {
			n++
		}
	}
	return n > reserve
}

func (l *Log) serves(s *spare, size int64) bool {
	return s.size == size || s.size > size && size > l.cfg.SegmentSize
}

// awaitSpareLocked wakes the preallocator and waits until there are more than reserve spares, or making one has failed.
func (l *Log) awaitSpareLocked(size int64, reserve int) error {
	l.mu.wanted = max(l.mu.wanted, size)
	l.mu.spareErr = nil
	wake(l.wakePreallocator)
	before := l.mu.active
	for {
		switch {
		case l.mu.stopped != nil:
			return l.mu.stopped
		case l.mu.closed:
			return ErrClosed
		case l.mu.active != before || l.hasSpareLocked(size, reserve):
			return nil
		case l.mu.spareErr != nil:
			return fmt.Errorf("%w: %w", ErrFull, l.mu.spareErr)
		}
		l.room.Wait()
	}
}

// newEpoch makes an epoch. The high half counts, so that epochs increase. The low half is random, so that no client can guess it
// and send bytes that look like a batch.
func newEpoch(count uint64) uint64 {
	var random [4]byte
	_, _ = rand.Read(random[:]) // never fails
	return count<<32 | uint64(binary.LittleEndian.Uint32(random[:]))
}
