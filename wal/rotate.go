package wal

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// EndSegment tries to begin a new segment, with a topology snapshot, if a record is in the active one. A follower's
// segments are its leader's, so there it does nothing.
// The caller must hold no lock that forbids an append.
func (l *Log) EndSegment(record segment.LSN) error {
	l.mu.Lock()
	s := l.mu.active
	if l.cfg.Follows || s == nil || s.base > record {
		l.mu.Unlock()
		return nil
	}
	l.snapshots.makeDueLocked()
	l.mu.Unlock()
	return l.rotateFrom(s)
}

// rotateLocked begins a new segment with room for b and for all route sets of b. If it had to wait for a spare it returns
// without a new segment: the lock was released meanwhile, and the caller checks everything again.
func (l *Log) rotateLocked(b *segment.Batch) error {
	l.collectDefinitionsLocked(b, nil)
	need := segment.HeaderSize + l.spaceLocked(nil, b)
	snapshot, prepared := l.snapshots.nextLocked(need)
	for _, part := range snapshot {
		if err := part.Err(); err != nil {
			return fmt.Errorf("topology snapshot: %w", err)
		}
	}
	need += snapshotRoom(snapshot...)
	vital := b == nil || b.Vital
	size, reserve := l.spares.sizeLocked(need, vital), reserveFor(vital)
	if active := l.mu.active; active != nil && l.tail.hasFailedBytesLocked() {
		if err := l.tail.writeBatchLocked(nil, active.end.Load(), vital); err != nil {
			return err
		}
	}
	ready := l.snapshots.takeFileLocked(prepared, size, reserve)
	if ready == nil {
		// The lock is released while we wait. Appends made meanwhile are not in the topology snapshot made above, so the
		// caller starts over.
		return l.spares.awaitLocked(size, reserve)
	}
	if err := l.direct.finishRunLocked(); err != nil {
		l.spares.putBackLocked(ready)
		return err
	}
	if err := l.activateLocked(ready, l.cfg.Catalogue != nil && snapshot == nil); noRoom(err) {
		l.spares.putBackLocked(ready)
		if err := l.direct.closeWindowsLocked(l.mu.active); err != nil { // they would overlap those of the segment's next run
			return err
		}
		if !noSpace(err) || !l.spares.deleteOneLocked(reserve+1) {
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
	l.snapshots.beginLocked(snapshot, prepared)
	err := l.snapshots.writeLocked(vital)
	if b == nil && errors.Is(err, ErrFull) {
		return nil // a start: the first append writes the rest
	}
	return err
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
		continues: continues, mapping: ready.mapping, logger: l.logger, file: ready.file, reused: ready.used,
	}
	s.places.Store(&places{offsets: segment.NewOffsets(ready.size)})
	s.end.Store(segment.HeaderSize)
	s.last.Store(uint64(base) - 1)
	s.minTime.Store(l.mu.timeMs)
	s.maxTime.Store(l.mu.timeMs)
	err := l.disk.writeFull(ready.file, l.mu.header, 0)
	if err == nil {
		err = l.spares.renameLocked(ready.path, s.path)
	}
	if err != nil {
		return fmt.Errorf("begin segment at record %d: %w", base, err)
	}
	list := l.list()
	if old := l.mu.active; old != nil && old.lastLSN() < old.base {
		// The old segment is empty, so the new one begins with the same record, and the rename has just taken its name. No
		// reader, syncer or preallocator uses it.
		list = slices.Clone(list[:len(list)-1])
		old.mapping.Close()
		old.file.Close()
	} else if old != nil {
		l.sealer.addLocked(old)
	}
	l.mu.active = s
	l.tail.beginLocked(ready)
	clear(l.mu.sets)
	list = append(list, s) // no copy: readers do not look beyond the length that they know
	l.segments.Store(&list)
	wake(l.wakePreallocator)
	return nil
}

// newEpoch makes an epoch. The high half counts, so that epochs increase. The low half is random, so that no client can guess it
// and send bytes that look like a batch.
func newEpoch(count uint64) uint64 {
	var random [4]byte
	_, _ = rand.Read(random[:]) // never fails
	return count<<32 | uint64(binary.LittleEndian.Uint32(random[:]))
}
