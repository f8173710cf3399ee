package wal

import (
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Append writes b as one batch. Then it calls applied with the number of the first record, still under the lock: callers
// take their own lock inside applied, and so apply records in the log's order. applied must be quick and must not call
// Append. When Append returns an error nothing was written as far as the log knows and applied was not called; b may be
// reused either way.
//
// Little is done under the lock: hashing twelve bytes a record, one pwrite or copy, and publishing the records' places. The Batch does the
// rest before, the syncer and the preallocator later.
func (l *Log) Append(b *segment.Batch, applied func(first segment.LSN)) error {
	return l.AppendIf(b, nil, applied)
}

// AppendIf is Append, but first calls may under the lock: no record comes between that check and the batch. If may returns an error,
// AppendIf returns it and writes nothing. may must be quick and must not call Append. A nil may allows every batch.
func (l *Log) AppendIf(b *segment.Batch, may func() error, applied func(first segment.LSN)) error {
	if l.cfg.Follows {
		return errFollows
	}
	if err := b.Err(); err != nil {
		return fmt.Errorf("append: %w", err)
	}
	if b.Count() == 0 {
		return errors.New("append: batch is empty")
	}
	durable, timed := b.Durable, timedAfter(l.Last())
	var start, took time.Duration
	if timed {
		start = l.stats.now()
	}
	l.mu.Lock()
	first, err := l.appendLocked(b, may)
	if err == nil {
		l.mu.appended.add(uint64(b.Count()))
	}
	if timed {
		took = l.stats.now() - start // without applied, which waits for the queues
	}
	if err == nil && applied != nil {
		applied(first)
	}
	stopped := l.mu.stopped
	l.mu.Unlock()
	if err != nil {
		if stopped != nil {
			l.fail(stopped)
		}
		return err
	}
	if durable {
		l.SyncSoon()
	}
	if timed {
		l.stats.appendTime.add(took, timedOf)
	}
	return nil
}

// appendLocked makes room, asks whether b may be written, and writes the route sets that the segment lacks,
// then b.
func (l *Log) appendLocked(b *segment.Batch, may func() error) (segment.LSN, error) {
	if err := l.makeRoomLocked(b); err != nil {
		return 0, err
	}
	if may != nil { // not earlier: making room may release the lock
		if err := may(); err != nil {
			return 0, err
		}
	}
	if defs := &l.mu.definitions; defs.Count() > 0 {
		first, err := l.writeLocked(defs, b.Vital)
		if err != nil {
			return 0, err
		}
		l.defineLocked(b.Sets(), first)
		defs.Reset()
	}
	return l.writeLocked(b, b.Vital)
}

// makeRoomLocked returns when b and its route sets fit into the active segment. Sets that the segment does not define yet are then in
// definitions. A rotation may release the lock while it waits for a spare, so everything is checked again after it.
func (l *Log) makeRoomLocked(b *segment.Batch) error {
	for {
		switch {
		case l.mu.stopped != nil:
			return l.mu.stopped
		case l.mu.closed || l.mu.active == nil:
			return ErrClosed
		}
		if admitted, err := l.spares.admitsLocked(b.Vital); err != nil {
			return err
		} else if !admitted {
			continue
		}
		if err := l.snapshots.writeLocked(b.Vital); err != nil {
			return err
		}
		l.collectDefinitionsLocked(b, l.mu.sets)
		if err := l.mu.definitions.Err(); err != nil {
			return fmt.Errorf("append: route sets: %w", err)
		}
		active := l.mu.active
		if active.end.Load()+l.spaceLocked(active, b) <= active.size {
			return nil
		}
		if err := l.rotateLocked(b); err != nil {
			return err
		}
		l.spares.rotatedLocked(b.Vital)
	}
}

// spaceLocked is what b and the definitions need: their bytes, and the footer's growth to hold them.
func (l *Log) spaceLocked(active *segmentFile, b *segment.Batch) int64 {
	records, sets, bytes := 0, 0, int64(0)
	if active != nil {
		records = active.places.Load().offsets.Len()
		if known := active.sets.Load(); known != nil {
			sets = len(*known)
		}
	}
	if defs := &l.mu.definitions; defs.Count() > 0 {
		bytes += int64(defs.Len())
		records += defs.Count()
		sets += defs.Count()
	}
	if b != nil {
		bytes += int64(b.Len())
		records += b.Count()
	}
	return bytes + segment.FooterSize(records, sets)
}

// collectDefinitionsLocked puts the route sets of b that are not in known into definitions.
func (l *Log) collectDefinitionsLocked(b *segment.Batch, known map[uint64]struct{}) {
	defs := &l.mu.definitions
	defs.Reset()
	if b == nil {
		return
	}
	for _, set := range b.Sets() {
		if _, ok := known[set.ID]; !ok {
			defs.AppendRouteSet(l.mu.timeMs, set)
		}
	}
}

// defineLocked notes that the active segment now defines sets, the new ones from record first on.
func (l *Log) defineLocked(sets []*segment.RouteSet, first segment.LSN) {
	active := l.mu.active
	var places []uint32
	if known := active.sets.Load(); known != nil {
		places = *known
	}
	for _, set := range sets {
		if _, ok := l.mu.sets[set.ID]; ok {
			continue
		}
		l.mu.sets[set.ID] = struct{}{}
		// Readers of the old slice do not look beyond its length, so its memory may be shared.
		places = append(places, uint32(first-active.base))
		first++
	}
	active.sets.Store(&places)
}

// writeLocked writes b to the active segment, where it fits, and publishes its records. On a full disk only a vital batch may use up
// the reserve.
func (l *Log) writeLocked(b *segment.Batch, vital bool) (segment.LSN, error) {
	active, first := l.mu.active, l.Last()+1
	l.tickLocked()
	if l.cfg.Member != nil {
		l.numberLocked(b)
	}
	at := active.end.Load()
	bytes := b.Seal(first, active.epoch, l.mu.timeMs, l.Durable())
	end := at + int64(len(bytes))
	if err := l.storeLocked(b, bytes, at, vital); err != nil {
		return 0, err
	}
	last := uint64(first) + uint64(b.Count()) - 1
	active.places.Load().offsets.AppendBatch(b, at)
	active.end.Store(end)
	l.written.Add(int64(len(bytes)))
	if at == segment.HeaderSize {
		active.minTime.Store(l.mu.timeMs)
	}
	active.maxTime.Store(l.mu.timeMs)
	active.last.Store(last)
	l.last.Store(last)
	l.syncer.wrote(last)
	if l.cfg.Member != nil {
		l.announceLocked(bytes)
	}
	return first, nil
}

// storeLocked puts the bytes of a sealed batch into the write buffer or the page cache.
func (l *Log) storeLocked(b *segment.Batch, bytes []byte, at int64, vital bool) error {
	if l.snapshots.isPrewrittenLocked(b) {
		return l.snapshots.writeNumbersLocked(b, at, vital)
	}
	if buffered, err := l.direct.bufferLocked(bytes); buffered || err != nil {
		return err
	}
	return l.tail.writePaddedLocked(b, bytes, at, vital)
}

// tickLocked sets the time for the next batch or file. A follower keeps its leader's times.
func (l *Log) tickLocked() {
	if !l.cfg.Follows {
		l.mu.timeMs = max(l.mu.timeMs, l.cfg.Now())
	}
}

// stopLocked makes the log refuse all further appends; the caller calls fail without the lock.
func (l *Log) stopLocked(cause error) error {
	l.broken.Store(true)
	if l.mu.stopped == nil {
		l.mu.stopped = fmt.Errorf("%w: %w", ErrStopped, cause)
		l.spares.signalRoomLocked()
		l.sealer.reportLocked(l.mu.stopped)
	}
	return l.mu.stopped
}

// fail stops the log for good and tells everybody who waits. Called without locks.
func (l *Log) fail(cause error) {
	l.mu.Lock()
	err := cause
	if !errors.Is(cause, ErrStopped) {
		err = l.stopLocked(cause)
	}
	l.mu.Unlock()
	l.syncer.fail(err)
}
