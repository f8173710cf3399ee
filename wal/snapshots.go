package wal

import "github.com/millrace-mq/millrace/segment"

// SnapshotAhead makes long topology snapshots before their segment begins, so that no append waits for them. The preallocator
// writes such a snapshot into the file that will become the next segment. When the segment begins, only two things are left to
// write: the numbers of the snapshot's records, and what has changed since.
//
// If no snapshot is ready by then, the segment begins without one. The preallocator begins another segment as soon as one is.
//
// In two cases a long snapshot is taken from Config.Catalogue while appends wait: at a start, unless it is postponed, and
// when the disk has room for no file but the reserve. Without a snapshot the oldest segments could not be deleted.
type SnapshotAhead struct {
	// Long reports whether a topology snapshot would be long now. It is called under the append lock.
	Long func() bool
	// Make makes a topology snapshot. It is called without a lock. Afterwards only the log changes the batch, by numbering
	// its records; Make may return the same batch the next time.
	//
	// since is called under the append lock when the segment begins. It returns the changes since Make, of bounded length,
	// or false if there are too many: then the snapshot is useless.
	Make func() (snapshot *segment.Batch, since func() (*segment.Batch, bool))
	// Postponed, if set, is called by Start. If the log already has all that a snapshot would state, it may return about how long one is.
	// A long snapshot is then made as in a running log: in the background, once enough bytes follow the last one. Otherwise it returns 0.
	Postponed func() (bytes int64)
}

// snapshots decides which segments begin with a topology snapshot, and writes those. A snapshot lets all older files go, but one in each
// segment would fill the log of a broker with many queues. The log's mu guards it.
type snapshots struct {
	log        *Log
	prepared   *preparedSegment // for the next segment, or nil
	overdue    bool             // the active segment should begin with a snapshot, but none was ready
	postponed  bool             // see postpone
	lastAt     int64            // the log's Written at the last snapshot
	lastBytes  int64            // length of the last snapshot
	unwritten  []*segment.Batch // parts that a full disk has kept from the active segment
	prewritten *segment.Batch   // the part that is in the file already, without record numbers
}

func (sn *snapshots) sizeLocked() int64                        { return sn.lastBytes }
func (sn *snapshots) makeDueLocked()                           { sn.lastAt = sn.log.Written() - snapshotShare*sn.lastBytes }
func (sn *snapshots) isPrewrittenLocked(b *segment.Batch) bool { return b == sn.prewritten }

// hasPrewrittenLocked reports whether a part of a snapshot waits behind the last batch of the active segment.
func (sn *snapshots) hasPrewrittenLocked() bool { return sn.prewritten != nil }

// postpone applies SnapshotAhead.Postponed at a start. It does nothing if the log ends with a snapshot. A crash may have cut that short, and
// only another snapshot keeps its stale horizons from taking effect.
func (sn *snapshots) postpone() {
	l, ahead := sn.log, sn.log.cfg.SnapshotAhead
	if ahead.Postponed == nil {
		return
	}
	bytes := ahead.Postponed()
	if bytes == 0 {
		return
	}
	last := l.SnapshotLSN()
	if kind := l.kindOf(l.Last()); last == 0 || kind == 0 || kind == segment.KindTopologySnapshot {
		return
	}
	var since int64
	for file := range l.SegmentsFrom(last) {
		since += file.End
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if ahead.Long() {
		sn.postponed, sn.lastBytes, sn.lastAt = true, bytes, l.Written()-since
	}
}

// preparedSegment is a spare with a topology snapshot in it, whose records have no numbers yet.
type preparedSegment struct {
	spare    *spare
	snapshot *segment.Batch
	since    func() (*segment.Batch, bool)
}

// nextLocked returns the topology snapshot for the next segment, or nil if that is to begin without one. If the first
// part of the snapshot is in a file already, it returns that too. need is how many bytes must fit behind the snapshot.
func (sn *snapshots) nextLocked(need int64) (parts []*segment.Batch, prepared *preparedSegment) {
	if !sn.dueLocked(sn.log.Written()) {
		return nil, nil
	}
	atStart := sn.log.mu.active == nil && !sn.postponed
	if parts, ok := sn.preparedLocked(need); parts != nil {
		return parts, sn.prepared
	} else if !ok {
		sn.dropPreparedLocked()
	}
	if sn.log.cfg.SnapshotAhead.Make == nil || atStart || sn.log.spares.scarceLocked() || !sn.log.cfg.SnapshotAhead.Long() {
		return sn.log.cfg.Catalogue(), nil
	}
	sn.overdue = true
	return nil, nil
}

// preparedLocked returns the prepared topology snapshot, if need bytes fit behind it. It returns false if the prepared
// one is useless now.
func (sn *snapshots) preparedLocked(need int64) (parts []*segment.Batch, ok bool) {
	a := sn.prepared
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

// takeFileLocked takes the file for the next segment: the prepared one, or without it a spare, as sparePool.takeLocked does.
func (sn *snapshots) takeFileLocked(prepared *preparedSegment, size int64, reserve int) *spare {
	if prepared != nil {
		sn.prepared = nil
		return prepared.spare
	}
	ready := sn.log.spares.takeLocked(size, reserve)
	if ready == nil && sn.prepared != nil { // now it is needed more
		sn.dropPreparedLocked()
		ready = sn.log.spares.takeLocked(size, reserve)
	}
	return ready
}

// dropPreparedLocked makes the prepared file an ordinary spare again. Records without numbers in it mean nothing.
func (sn *snapshots) dropPreparedLocked() {
	a := sn.prepared
	if sn.prepared = nil; a == nil {
		return
	}
	if a.spare.size == sn.log.cfg.SegmentSize {
		sn.log.spares.putBackLocked(a.spare)
		return
	}
	a.spare.discard()
}

// prepareSegment writes the topology snapshot of the next segment ahead, if that is to have a long one, and reports whether it
// did. Only the preallocator calls it.
func (sn *snapshots) prepareSegment() bool {
	sn.log.mu.Lock()
	active := sn.log.mu.active
	wanted := sn.log.cfg.SnapshotAhead.Make != nil && sn.prepared == nil && active != nil && sn.log.mu.stopped == nil &&
		len(sn.unwritten) == 0 && sn.dueLocked(sn.log.Written()+active.size-active.end.Load()) && sn.log.cfg.SnapshotAhead.Long()
	sn.log.mu.Unlock()
	if !wanted {
		return false
	}
	snapshot, since := sn.log.cfg.SnapshotAhead.Make()
	ready := sn.log.spares.takeForSnapshot(snapshot)
	if ready == nil {
		return false // with the next spare it is tried again
	}
	err := sn.writePrepared(ready, snapshot)
	if err != nil && !noRoom(err) && sn.log.backgroundCtx.Err() == nil {
		sn.log.fail(err)
	}
	sn.log.mu.Lock()
	sn.prepared = &preparedSegment{ready, snapshot, since}
	if err == nil {
		err = sn.beginPreparedLocked()
	} else {
		sn.dropPreparedLocked()
	}
	sn.log.spares.signalRoomLocked() // an append that waits for a spare may have a segment now
	stopped := sn.log.mu.stopped
	sn.log.mu.Unlock()
	if stopped != nil {
		sn.log.fail(stopped)
	}
	return err == nil
}

// beginPreparedLocked begins the prepared segment at once if the active one should have a topology snapshot and has none. Where
// the topology changes all the time, this snapshot would be useless by the time the active segment is full.
func (sn *snapshots) beginPreparedLocked() error {
	if !sn.overdue || sn.log.mu.stopped != nil || sn.log.mu.closed || !sn.dueLocked(sn.log.Written()) {
		return nil
	}
	if parts, _ := sn.preparedLocked(segment.HeaderSize + sn.log.spaceLocked(nil, nil)); parts == nil {
		return nil
	}
	return sn.log.rotateLocked(nil) // which waits for no spare then: only the preallocator makes them
}

// writePrepared writes a topology snapshot without its record numbers and syncs it, at the pace of spares.
func (sn *snapshots) writePrepared(ready *spare, snapshot *segment.Batch) error {
	job := sn.log.spares.newJob()
	for at, body := range snapshot.Bodies() {
		if err := sn.log.disk.writePaced(job, ready.file, body, segment.HeaderSize+at); err != nil {
			return err
		}
		if err := sn.log.backgroundCtx.Err(); err != nil {
			return err
		}
	}
	return sn.log.disk.sync(ready.file)
}

// writeNumbersLocked writes the bytes that Seal has changed in a batch that is in the active segment already. Nothing else is
// written before that is complete, so after an error the same bytes are written again.
func (sn *snapshots) writeNumbersLocked(b *segment.Batch, at int64, vital bool) error {
	for place, head := range b.Heads() {
		for {
			err := sn.log.disk.writeFull(sn.log.mu.active.file, head, at+place)
			if err == nil {
				break
			}
			if !noRoom(err) {
				return sn.log.stopLocked(err)
			}
			if !noSpace(err) || !sn.log.spares.deleteOneLocked(reserveFor(vital)) {
				return full(err)
			}
		}
	}
	return nil
}

// beginLocked gives a new segment the topology snapshot that it must begin with. prepared may be nil.
func (sn *snapshots) beginLocked(snapshot []*segment.Batch, prepared *preparedSegment) {
	sn.log.mu.active.snapshotEnd = snapshotIncomplete
	sn.lastBytes, sn.unwritten, sn.overdue, sn.prewritten = 0, snapshot, false, nil
	if prepared != nil {
		sn.prewritten = prepared.snapshot
	}
}

// snapshotIncomplete is the snapshotEnd of a segment whose topology snapshot is not complete. No record number is that large.
const snapshotIncomplete = segment.LSN(1 << 62)

const snapshotShare = 32 // topology snapshots take at most one byte in 32

// writeLocked writes the missing parts of the active segment's topology snapshot. On a full disk it may write only some of
// them. No other batch is written before the snapshot is complete, so nothing can change the topology meanwhile.
func (sn *snapshots) writeLocked(vital bool) error {
	if len(sn.unwritten) == 0 {
		return nil
	}
	for ; len(sn.unwritten) > 0; sn.unwritten = sn.unwritten[1:] {
		part := sn.unwritten[0]
		if part.Count() == 0 {
			continue
		}
		if _, err := sn.log.writeLocked(part, vital); err != nil {
			return err
		}
		sn.lastBytes += int64(part.Len())
	}
	sn.log.mu.active.snapshotEnd, sn.lastAt = sn.log.Last(), sn.log.Written()
	sn.unwritten, sn.prewritten = nil, nil // their memory is not the log's to keep
	return nil
}

// dueLocked reports whether the next segment should begin with a topology snapshot, when written is the number of bytes
// appended by then. The first segment after a start does, unless its snapshot is postponed. Later ones do as long as snapshots are a small
// share of the log. A file with the newest snapshot, and all files behind it, are kept until there is another (see Retire).
func (sn *snapshots) dueLocked(written int64) bool {
	return sn.log.cfg.Catalogue != nil && (sn.log.mu.active == nil && !sn.postponed || written-sn.lastAt >= snapshotShare*sn.lastBytes)
}
