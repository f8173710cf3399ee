package wal

import (
	"fmt"

	"github.com/millrace-mq/millrace/segment"
)

// A follower that restarts is usually in the middle of one of its leader's segments. It cannot append to its own newest file, which
// Start has sealed and a backup may share. Nor does it begin a new file there: that would part publishes from the route sets they refer
// to, and perhaps one half of a topology snapshot from the other. It copies the file to a spare, which then takes its name. The copy is
// synced before the rename, so a crash leaves one of the two, and both have the same records.

// resumeBuffer is how many bytes resume writes at once.
const resumeBuffer = 1 << 20

// resume replaces the newest file by a copy of at least size bytes, which becomes the active segment.
func (a *adopter) resume(size int64, vital bool) error {
	l := a.log
	list := l.list()
	if len(list) == 0 || list[len(list)-1].old != nil {
		return fmt.Errorf("%w: the batch continues a segment that this log does not have", ErrDiverged)
	}
	sealed := list[len(list)-1]
	if err := l.lease(sealed); err != nil {
		return asFull(err)
	}
	defer sealed.mapping.Release()
	a.resuming.Store(true)
	defer a.resuming.Store(false)
	l.mu.Lock()
	l.mu.epoch = newEpoch(l.mu.epoch>>32 + 1)
	epoch := l.mu.epoch
	ready, err := l.spares.takeToAdoptLocked(size, vital)
	l.mu.Unlock()
	if err != nil {
		return err
	}
	s := &segmentFile{
		path: sealed.path, base: sealed.base, epoch: epoch, size: ready.size, continues: sealed.continues,
		mapping: ready.mapping, logger: l.logger, file: ready.file, reused: ready.used,
	}
	s.places.Store(&places{offsets: segment.NewOffsets(ready.size)})
	s.last.Store(sealed.last.Load())
	s.minTime.Store(sealed.minTime.Load())
	s.maxTime.Store(sealed.maxTime.Load())
	err = sealed.guarded(func() error { return a.copyBatches(s, sealed) })
	if err == nil {
		err = l.disk.sync(s.file)
	}
	if err == nil {
		err = a.install(s, ready, sealed)
	}
	if err != nil {
		ready.discard()
		return asFull(fmt.Errorf("resume %s: %w", sealed.path, err))
	}
	return nil
}

// copyBatches writes the header of s, and the batches of from under the epoch of s.
func (a *adopter) copyBatches(s, from *segmentFile) error {
	l := a.log
	data, b := from.mapping.Bytes()[:from.end.Load()], &a.batch
	defer b.Reset()
	pending, written, next := a.headerOf(s), int64(0), s.base
	for at := segment.HeaderSize; at < len(data); {
		batch, err := parseWhole(data, at, from.epoch)
		if err != nil {
			return err
		}
		if batch.First != next {
			break
		}
		b.CopyFrom(&batch)
		pending = append(pending, b.Seal(batch.First, s.epoch, batch.Time, batch.Synced)...)
		s.places.Load().offsets.AppendBatch(b, int64(at))
		s.sets.Store(new(s.appendSets(&batch)))
		at, next = at+batch.Length, batch.Last()+1
		if len(pending) >= resumeBuffer || at == len(data) {
			if err := l.disk.writeFull(s.file, pending, written); err != nil {
				return err
			}
			pending, written = pending[:0], int64(at)
		}
	}
	if next != s.lastLSN()+1 {
		return &segment.CorruptError{Offset: written, LSN: next, Reason: "records are missing"}
	}
	s.end.Store(written)
	return nil
}

// install gives the copy s the name of the sealed file, and its place in the list. The syncer syncs the directory before it declares a
// later record synced, because s has a new epoch.
func (a *adopter) install(s *segmentFile, ready *spare, sealed *segmentFile) error {
	l := a.log
	l.compacting.Lock() // a copy of the log must not link a file that changes: see Hold
	defer l.compacting.Unlock()
	l.retiring.Lock()
	defer l.retiring.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.spares.renameLocked(ready.path, s.path); err != nil {
		return err
	}
	a.replaceNewestLocked(s)
	l.tail.beginLocked(ready)
	sealed.mapping.Close()
	return nil
}
