package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// replace compacts one group of files, in the steps that [Compactor] lists.
func (p *pass) replace(ctx context.Context, v fileGroup) error {
	s, group := p.store, within(p.files, v.from, v.to)
	urgent, began, freed := s.Disk.pressure().urgent(), s.cfg.Now(), int64(0)
	if urgent {
		p.freeing.begin()
		defer func() { p.freeing.end(began, s.cfg.Now(), freed) }()
	}
	s.compacting <- struct{}{}
	defer func() { <-s.compacting }()
	live, err := p.FindLive(v.from, v.to)
	if err != nil {
		return err
	}
	live.files = within(p.files, s.Log.First(), ^segment.LSN(0))
	if _, err := s.AwaitSettlements(); err != nil {
		return err
	}
	// Messages may have been removed since the group was picked. Those that live lacks have their holds and pins by now.
	kept := s.Floor.protected(p.unlogged)
	if bounds := claims.BoundsOf(s.Floor.allClaims(&kept)); !bounds.MayCompact(segment.Range{From: v.from, To: v.to}) {
		return nil
	}
	settled := s.Log.Last() // includes the floor that has ended any pins
	pinned := p.findPinned(&kept.Pins, segment.Range{From: v.from, To: v.to})
	c := pinned.compaction(live)
	if p.isAllLive(group, live, &c) { // its records may still name queues that the messages have left, so it is no cleaner than before
		p.noteCompacted(group, live, pinned, group[0].size, group[0].notes.cleanAsOf)
		return nil
	}
	pinned.rewind()
	if c.Urgent = urgent; s.cfg.Offline { // the command reports damage to dead records too
		c.Needed = nil
	}
	c.Erased = s.Erasures.within(v)
	c.Ready = func() error { return p.awaitReplaceable(ctx, live, settled) }
	got, err := s.Log.RunCompaction(ctx, c)
	if err != nil {
		p.noteFailure(group, err)
		return err
	}
	p.noteCompacted(group, live, pinned, got.WrittenBytes, live.asOf)
	p.replaced, freed = p.replaced+1, v.size-got.WrittenBytes
	p.report(v, got, v.to < p.picker.unneeded)
	return nil
}

// awaitReplaceable waits until a file that was filtered by live may replace its inputs. settled is the result of AwaitSettlements.
func (p *pass) awaitReplaceable(ctx context.Context, live *liveRecords, settled segment.LSN) (err error) {
	s := p.store
	if n := live.missing(); n > 0 {
		return fmt.Errorf("%d of %d: %w", n, live.entries, errMissing)
	}
	if live.droppedMarks {
		if settled, err = s.AwaitSettlements(); err != nil {
			return err
		}
	}
	return s.cfg.Term.AwaitSafeAndSynced(ctx, settled)
}

// isAllLive reports whether a group is one compacted file from which compaction would drop nothing.
func (p *pass) isAllLive(group []logFile, live *liveRecords, c *wal.Compaction) bool {
	if len(group) != 1 || !group[0].compacted || group[0].hasDeadTopology(p.store.Log.SnapshotLSN()) {
		return false
	}
	if n := group[0].notes; !n.compacted.IsZero() && n.messages+n.sending+n.others+totalOf(n.pinned) < group[0].size-segment.HeaderSize { // messages have left since
		return false
	}
	defer live.rewind()
	cursor := p.store.Log.Cursor(live.from)
	defer cursor.Close()
	var queues []segment.QueueID
	keeps := true
	check := func(record segment.Record) (err error) {
		if queues = queues[:0]; record.IsRouted() {
			queues, err = cursor.Queues(queues)
		}
		if record.Kind() == segment.KindTopology && group[0].messages {
			keeps = bytes.Equal(c.History(record), record)
		} else {
			_, keeps = c.Filter(record, queues)
		}
		return err
	}
	for cursor.LSN() < live.to && cursor.Next() && cursor.LSN() <= live.to {
		if err := cursor.Use(check); err != nil || !keeps {
			return false // the compaction meets the same error, and reports it
		}
	}
	return cursor.Err() == nil && cursor.Skipped() == 0 && live.missing() == 0
}

// noteCompacted records that one file of some size now holds the live records of a group. This pass leaves the group alone from now on.
func (p *pass) noteCompacted(group []logFile, live *liveRecords, pinned *pinnedRecords, size int64, cleanAsOf segment.LSN) {
	notes := &fileNotes{cleanAsOf: cleanAsOf, compacted: time.Now(), keepsNames: pinned.keepsNames}
	for info := range p.store.Log.SegmentsFrom(live.from) {
		notes.epoch = info.Epoch
		break
	}
	_ = notes.measure(p.store.Log, live.from, live) // after an error, all bytes count as others
	p.measurePins(notes, pinned)
	notes.others = size - segment.HeaderSize - notes.messages - notes.sending - totalOf(notes.pinned)
	for i := range group {
		f := &group[i]
		notes.estimate += f.estimate
		delete(p.notes, f.first)
		f.notes, f.kept = notes, true
	}
	p.notes[live.from] = notes
}

// noteFailure leaves a group alone for the rest of the pass, and prevents endless retries of damaged or unreadable files. After a group
// has failed, each of its files is tried once on its own.
func (p *pass) noteFailure(group []logFile, err error) {
	corrupt := errors.Is(err, segment.ErrCorrupt)
	for i := range group {
		f := &group[i]
		f.kept = true
		switch {
		case !corrupt && !errors.Is(err, wal.ErrUnreadable):
		case len(group) > 1:
			f.notes.suspicion = suspected
		default:
			f.notes.suspicion = damaged
		}
	}
	if c := p.store.cfg.Term.Cluster(); c != nil && corrupt { // a read error may be temporary
		c.Damaged(err)
	}
}

// report counts and logs a compaction. A routine one only regroups its file, or takes the place of retiring its files.
func (r *Compactor) report(v fileGroup, got wal.Compacted, routine bool) {
	returned := max(v.size-got.WrittenBytes, 0) // a regrouped file may be slightly larger
	r.mu.Lock()
	stats := &r.mu.stats
	stats.Runs++
	stats.Files += got.Files
	stats.Read += got.ReadBytes
	stats.Written += got.WrittenBytes
	stats.Returned += returned
	stats.Disk -= returned
	stats.Records += got.Records
	stats.Survivors += got.Survivors
	r.mu.Unlock()
	all, level := r.Stats(), slog.LevelInfo
	if routine {
		level = slog.LevelDebug
	}
	r.store.cfg.Logger.Log(context.Background(), level, "log files compacted", "from", uint64(v.from), "to", uint64(v.to), "returned_bytes", returned,
		"log_bytes", all.Disk, "needed_bytes", all.Needed, "write_amplification", fmt.Sprintf("%.2f", all.Amplification()))
}

// errMissing reports that the log lacks records that queues need.
var errMissing = fmt.Errorf("%w: records that queues need are missing; see 'millrace log verify'", segment.ErrCorrupt)

var errJournalBlocked = errors.New("acknowledgements cannot be written to the log")

// AwaitSettlements waits until the log has a settlement for every message that has left its queue, and returns the last record. That record
// must be synced before a compacted file is installed. Otherwise an older or rebuilt index could refer to messages that the file omits.
//
// The compactor calls it before writing the file rather than after, to avoid waiting for a sync of newer records.
func (s *Store) AwaitSettlements() (segment.LSN, error) {
	const timeout = time.Minute // the journal may be waiting for a sync
	if !s.cfg.Journal.Await(timeout) || s.cfg.Journal.Err() != nil {
		return 0, errJournalBlocked
	}
	return s.Log.Last(), nil
}
