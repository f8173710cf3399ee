package wal

import (
	"os"

	"github.com/millrace-mq/millrace/segment"
)

// SnapshotAhead makes long topology snapshots before their segment begins, so that no append waits for them. The preallocator
// writes such a snapshot into the file that will become the next segment. When the segment begins, only two things are left to
// write: the numbers of the snapshot's records, and what has changed since.
//
// If no snapshot is ready by then, the segment begins without one. The preallocator begins another segment as soon as one is.
//
// In two cases a long snapshot is taken from Config.Catalogue while appends wait: at a start, and when the disk has room for no
// file but the reserve. Without a snapshot the oldest segments could not be deleted.
type SnapshotAhead struct {
	// Long reports whether a topology snapshot would be long now. It is called under the append lock.
	Long func() bool
	// Make makes a topology snapshot. It is called without a lock. Afterwards only the log changes the batch, by numbering
	// its records; Make may return the same batch the next time.
	//
	// since is called under the append lock when the segment begins. It returns the changes since Make, of bounded length,
	// or false if there are too many: then the snapshot is useless.
	Make func() (snapshot *segment.Batch, since func() (*segment.Batch, bool))
}

// preparedSegment is a spare with a topology snapshot in it, whose records have no numbers yet.
type preparedSegment struct {
	spare    *spare
	snapshot *segment.Batch
	since    func() (*segment.Batch, bool)
}

// nextSnapshotLocked returns the topology snapshot for the next segment, or nil if that is to begin without one. If the first
// part of the snapshot is in a file already, it returns that too. need is how many bytes must fit behind the snapshot.
func (l *Log) nextSnapshotLocked(need int64) (parts []*segment.Batch, prepared *preparedSegment) {
	if !l.snapshotDueLocked(l.Written()) {
		return nil, nil
	}
	if parts, ok := l.preparedSnapshotLocked(need); parts != nil {
		return parts, l.mu.prepared
	} else if !ok {
		l.dropPreparedLocked()
	}
	scarce := l.mu.spareErr != nil && !l.hasSpareLocked(l.cfg.SegmentSize, readyReserve)
	if l.cfg.SnapshotAhead.Make == nil || l.mu.active == nil || scarce || !l.cfg.SnapshotAhead.Long() {
		return l.cfg.Catalogue(), nil
	}
	l.mu.snapshotOverdue = true
	return nil, nil
}

// preparedSnapshotLocked returns the prepared topology snapshot, if need bytes fit behind it. It returns false if the prepared
// one is useless now.
func (l *Log) preparedSnapshotLocked(need int64) (parts []*segment.Batch, ok bool) {
	a := l.mu.prepared
	if a == nil {
		return nil, true
	}
	since, ok := a.since()
	if !ok || need+snapshotRoom(a.snapshot, since) > a.spare.size {
		return nil, ok
	}
	return []*segment.Batch{a.snapshot, since}, true
}

// snapshotRoom is how many bytes of a segment a topology snapshot takes. It counts a footer for each batch, which is a little too
// much and never too little.
func snapshotRoom(parts ...*segment.Batch) (bytes int64) {
	for _, part := range parts {
		bytes += int64(part.Len()) + segment.FooterSize(part.Count(), 0)
	}
	return bytes
}

// takeFileLocked takes the file for the next segment: the prepared one, or without it a spare, as takeSpareLocked does.
func (l *Log) takeFileLocked(prepared *preparedSegment, size int64, reserve int) *spare {
	if prepared != nil {
		l.mu.prepared = nil
		return prepared.spare
	}
	ready := l.takeSpareLocked(size, reserve)
	if ready == nil && l.mu.prepared != nil { // now it is needed more
		l.dropPreparedLocked()
		ready = l.takeSpareLocked(size, reserve)
	}
	return ready
}

// dropPreparedLocked makes the prepared file an ordinary spare again. Records without numbers in it mean nothing.
func (l *Log) dropPreparedLocked() {
	a := l.mu.prepared
	if l.mu.prepared = nil; a == nil {
		return
	}
	if a.spare.size == l.cfg.SegmentSize {
		l.mu.spares = append(l.mu.spares, a.spare)
		return
	}
	a.spare.discard()
}

// discard deletes an unneeded spare. If that fails, the next start finds the file.
func (s *spare) discard() {
	s.mapping.Release()
	s.file.Close()
	_ = os.Remove(s.path)
}

// prepareSegment writes the topology snapshot of the next segment ahead, if that is to have a long one, and reports whether it
// did. Only the preallocator calls it.
func (l *Log) prepareSegment() bool {
	l.mu.Lock()
	active := l.mu.active
	wanted := l.cfg.SnapshotAhead.Make != nil && l.mu.prepared == nil && active != nil && l.mu.stopped == nil &&
		len(l.mu.unwrittenSnapshot) == 0 && l.snapshotDueLocked(l.Written()+active.size-active.end.Load()) && l.cfg.SnapshotAhead.Long()
	l.mu.Unlock()
	if !wanted {
		return false
	}
	snapshot, since := l.cfg.SnapshotAhead.Make()
	ready := l.spareForSnapshot(snapshot)
	if ready == nil {
		return false // with the next spare it is tried again
	}
	err := l.writePrepared(ready, snapshot)
	if err != nil && !noRoom(err) && l.backgroundCtx.Err() == nil {
		l.fail(err)
	}
	l.mu.Lock()
	l.mu.prepared = &preparedSegment{ready, snapshot, since}
	if err == nil {
		err = l.beginPreparedLocked()
	} else {
		l.dropPreparedLocked()
	}
	l.signalRoomLocked() // an append that waits for a spare may have a segment now
	stopped := l.mu.stopped
	l.mu.Unlock()
	if stopped != nil {
		l.fail(stopped)
	}
	return err == nil
}

// beginPreparedLocked begins the prepared segment at once if the active one should have a topology snapshot and has none. Where
// the topology changes all the time, this snapshot would be useless by the time the active segment is full.
func (l *Log) beginPreparedLocked() error {
	if !l.mu.snapshotOverdue || l.mu.stopped != nil || l.mu.closed || !l.snapshotDueLocked(l.Written()) {
		return nil
	}
	if parts, _ := l.preparedSnapshotLocked(segment.HeaderSize + l.spaceLocked(nil, nil)); parts == nil {
		return nil
	}
	return l.rotateLocked(nil) // which waits for no spare then: only the preallocator makes them
}

// spareForSnapshot returns a spare with room for a topology snapshot and the records behind it, or nil if there is none.
func (l *Log) spareForSnapshot(snapshot *segment.Batch) *spare {
	l.mu.Lock()
	ready, size, recycled, number := l.planSnapshotSpareLocked(snapshotRoom(snapshot))
	l.mu.Unlock()
	if ready != nil || size == 0 {
		return ready
	}
	ready, err := l.makeSpare(size, recycled, number)
	if err != nil && !noRoom(err) && l.backgroundCtx.Err() == nil {
		l.fail(err)
	}
	return ready
}

// planSnapshotSpareLocked returns a spare for a topology snapshot of this size. Without one it returns what to make, as
// planSpareLocked does.
func (l *Log) planSnapshotSpareLocked(bytes int64) (ready *spare, size int64, recycled string, number uint64) {
	switch {
	case l.mu.wanted > l.cfg.SegmentSize: // an append waits for another one
		return nil, 0, "", 0
	case bytes <= l.cfg.SegmentSize/2:
		if ready = l.takeSpareLocked(l.cfg.SegmentSize, readyReserve); ready == nil {
			// Appends may take each as soon as it is made. The next is not for them.
			size, recycled, number = l.planSpareLocked(readySpares)
		}
		return ready, size, recycled, number
	}
	number = l.mu.spareNext
	l.mu.spareNext++
	size = bytes + bytes/2 + l.cfg.SegmentSize // with room for what has changed since
	return nil, (size + segment.HeaderSize - 1) &^ (segment.HeaderSize - 1), "", number
}

// writePrepared writes a topology snapshot without its record numbers and syncs it, under the rate limit for spares.
func (l *Log) writePrepared(ready *spare, snapshot *segment.Batch) error {
	for at, body := range snapshot.Bodies() {
		if err := l.disk.writeFull(ready.file, body, segment.HeaderSize+at); err != nil {
			return err
		}
		if err := l.limitPreallocation(int64(len(body))); err != nil {
			return err
		}
	}
	return l.disk.sync(ready.file)
}

// writeNumbersLocked writes the bytes that Seal has changed in a batch that is in the active segment already. Nothing else is
// written before that is complete, so after an error the same bytes are written again.
func (l *Log) writeNumbersLocked(b *segment.Batch, at int64, vital bool) error {
	for place, head := range b.Heads() {
		for {
			err := l.disk.writeFull(l.mu.active.file, head, at+place)
			if err == nil {
				break
			}
			if !noRoom(err) {
				return l.stopLocked(err)
			}
			if !noSpace(err) || !l.deleteSpareLocked(reserveFor(vital)) {
				return full(err)
			}
		}
	}
	return nil
}
