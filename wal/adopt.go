package wal

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
)

// errFollows refuses an append to a follower's log.
var errFollows = errors.New("append: a follower writes no record of its own")

// adopter writes a leader's batches to a follower's log. It is owned by the caller of Adopt.
type adopter struct {
	log   *Log
	batch segment.Batch // scratch

	resuming atomic.Bool // a spare is out of the pool, and not active yet
}

// Adopt is a follower's append: it writes the next batch of its leader's log, and asks for a sync. Records, their numbers and the batch's
// time stay the leader's; the epoch and the sync watermark are this log's. The log must have Config.Follows.
//
// The error matches segment.ErrCorrupt for a damaged entry, ErrDiverged for one that does not continue this log, and ErrFull if there is
// no room. Nothing was written then, and the log goes on. Only one goroutine may call Adopt at a time, and not while Close runs.
func (l *Log) Adopt(e Entry) error {
	if !l.cfg.Follows {
		return errors.New("adopt: the log is not a follower's")
	}
	batch, err := e.parse()
	if err != nil {
		return fmt.Errorf("adopt: %w", err)
	}
	if last := l.Last(); batch.First != last+1 {
		return fmt.Errorf("adopt: %w: the batch begins with record %d, and the log ends with %d", ErrDiverged, batch.First, last)
	}
	if e.FileSize < segment.HeaderSize+int64(batch.Length) || e.FileSize > 2*maxSegmentSize {
		return fmt.Errorf("adopt: %w: a batch of %d bytes in a segment of %d", segment.ErrCorrupt, batch.Length, e.FileSize)
	}
	if err = l.adopter.enterSegment(&e, &batch); err == nil {
		err = l.adopter.writeAdopted(&batch, e.Vital)
	}
	if errors.Is(err, ErrStopped) {
		l.fail(err)
	}
	if err != nil {
		return fmt.Errorf("adopt record %d: %w", batch.First, err)
	}
	l.SyncSoon()
	return nil
}

// enterSegment makes the entry's segment the active one.
func (a *adopter) enterSegment(e *Entry, batch *segment.BatchView) error {
	l := a.log
	l.mu.Lock()
	active, err := l.mu.active, a.adoptingLocked()
	inDoubt, newTerm := active != nil && active.snapshotEnd == snapshotIncomplete, batch.Term != l.mu.term
	l.mu.Unlock()
	size := max(l.cfg.SegmentSize, (e.FileSize+segment.HeaderSize-1)&^(segment.HeaderSize-1))
	switch {
	case err != nil:
		return err
	case !e.Begins && active == nil:
		return a.resume(size, e.Vital)
	case !e.Begins, active != nil && active.base == batch.First: // a full disk has refused the batch before
		return nil
	case inDoubt && (!e.Continues || newTerm):
		if err := a.distrustSnapshot(active); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return a.beginAdoptedLocked(size, e, batch.Time)
}

// adoptingLocked returns why the log takes no entry, or nil.
func (a *adopter) adoptingLocked() error {
	l := a.log
	if l.mu.stopped == nil && (l.mu.closed || !l.mu.started) {
		return ErrClosed
	}
	return l.mu.stopped
}

// beginAdoptedLocked begins a segment where the leader did.
func (a *adopter) beginAdoptedLocked(size int64, e *Entry, timeMs int64) error {
	l := a.log
	ready, err := l.spares.takeToAdoptLocked(size, e.Vital)
	if err != nil {
		return err
	}
	if err := l.direct.finishRunLocked(); err != nil {
		l.spares.putBackLocked(ready)
		return err
	}
	before := l.mu.active
	l.mu.timeMs = max(l.mu.timeMs, timeMs)
	if err := l.activateLocked(ready, e.Continues); noRoom(err) {
		l.spares.putBackLocked(ready)
		return errors.Join(full(err), l.direct.closeWindowsLocked(before)) // they would overlap those of the segment's next run
	} else if err != nil {
		ready.discard()
		return l.stopLocked(err)
	}
	if before != nil && before.snapshotEnd == snapshotIncomplete {
		before.snapshotEnd = before.lastLSN() // the leader relies on it
	}
	if !e.Continues {
		l.mu.active.snapshotEnd = snapshotIncomplete // until another record follows
	}
	if l.cfg.OnSegment != nil {
		l.cfg.OnSegment()
	}
	return nil
}

// distrustSnapshot marks the active segment as one without a topology snapshot. It holds nothing but a snapshot, and the next segment
// has another, or belongs to another term: so the leader may have crashed before the first was complete. Open does the same on the leader.
func (a *adopter) distrustSnapshot(s *segmentFile) error {
	l := a.log
	l.mu.Lock()
	err := l.direct.finishRunLocked()
	if err == nil {
		err = l.direct.closeWindowsLocked(s) // the write buffer must not refer to a file that leaves the list
	}
	l.mu.Unlock()
	if err != nil {
		return err
	}
	marked := &segmentFile{
		path: s.path, base: s.base, epoch: s.epoch, size: s.size, continues: true, mapping: s.mapping, logger: l.logger, file: s.file, reused: true,
	}
	marked.places.Store(s.places.Load())
	marked.end.Store(s.end.Load())
	marked.last.Store(s.last.Load())
	marked.minTime.Store(s.minTime.Load())
	marked.maxTime.Store(s.maxTime.Load())
	err = l.disk.writeFull(s.file, a.headerOf(marked), 0)
	if noRoom(err) {
		return full(err)
	}
	if err == nil {
		err = l.disk.sync(s.file)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		return l.stopLocked(err)
	}
	a.replaceNewestLocked(marked)
	return nil
}

func (a *adopter) headerOf(s *segmentFile) []byte {
	l := a.log
	return segment.AppendHeader(nil, segment.Header{
		Shard: l.cfg.Shard, Required: l.requiredFeatures(s.continues), Epoch: s.epoch, Base: s.base, Created: s.minTime.Load(), FileSize: s.size,
	})
}

// replaceNewestLocked makes s the active segment, in place of the newest file.
func (a *adopter) replaceNewestLocked(s *segmentFile) {
	l := a.log
	list := slices.Clone(l.list())
	list[len(list)-1], l.mu.active = s, s
	l.segments.Store(&list)
}

// writeAdopted writes a batch to the active segment.
func (a *adopter) writeAdopted(batch *segment.BatchView, vital bool) error {
	l := a.log
	b := &a.batch
	b.CopyFrom(batch)
	defer b.Reset()
	l.mu.Lock()
	defer l.mu.Unlock()
	active := l.mu.active
	sets := active.appendSets(batch)
	if active.end.Load()+int64(b.Len())+segment.FooterSize(active.places.Load().offsets.Len()+b.Count(), len(sets)) > active.size {
		return fmt.Errorf("%w: the batch does not fit into %s", ErrDiverged, active.path)
	}
	l.mu.timeMs = max(l.mu.timeMs, batch.Time)
	if _, err := l.writeLocked(b, vital); err != nil {
		return err
	}
	l.mu.appended.add(uint64(b.Count()))
	active.sets.Store(&sets)
	if active.snapshotEnd != snapshotIncomplete {
		return nil
	}
	for _, record := range batch.Records() {
		if kind := record.Kind(); kind != segment.KindTopologySnapshot && kind != segment.KindHorizon {
			active.snapshotEnd = record.LSN() - 1
			break
		}
	}
	return nil
}

// appendSets returns the places of a segment's route sets, followed by those of its next batch. Readers of the old slice do not look
// beyond its length, so its memory may be shared.
func (s *segmentFile) appendSets(batch *segment.BatchView) (sets []uint32) {
	if known := s.sets.Load(); known != nil {
		sets = *known
	}
	for _, record := range batch.Records() {
		if record.Kind() == segment.KindRouteSet {
			sets = append(sets, uint32(record.LSN()-s.base))
		}
	}
	return sets
}
