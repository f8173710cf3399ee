package wal

import (
	"context"
	"fmt"
	"iter"
	"path/filepath"

	"github.com/millrace-mq/millrace/segment"
)

// Regroup replaces the sealed segment of records from to to by an old-generation file that has all of them, grouped by queue. The
// consumer of one queue then reads its messages in runs. Since no record is dropped, the segment may be part of the history.
//
// Records keep their numbers and times, but their batches are gone: [Log.Entries] and [Log.Walk] report ErrGone for them. Regrouping uses
// only disk time that clients leave idle. Its errors and its crash safety are those of [Log.Compact].
func (l *Log) Regroup(ctx context.Context, from, to segment.LSN) (Compacted, error) {
	if s := l.find(from); s == nil || s.old != nil || s.base != from || s.lastLSN() != to {
		return Compacted{}, fmt.Errorf("regroup records %d to %d: no segment has just these: %w", from, to, ErrGone)
	}
	return l.RunCompaction(ctx, Compaction{
		From: from, To: to, Optional: true, complete: true, Ready: func() error { return nil },
		Filter: func(_ segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) { return queues, true },
	})
}

// Readers get the bytes between two of their records for nothing, if the gap is under a page or up to skippedShare times the first record.
const skippedShare = 3

// ReadsSaved estimates how many disk reads Regroup would save consumers of the segment that begins with record base. Each consumer reads
// one of the ascending lists of records. The segment need not be sealed, and only its tables are read.
func (l *Log) ReadsSaved(base segment.LSN, consumers iter.Seq[iter.Seq[segment.LSN]]) (saved int, err error) {
	err = l.withFile(base, func(s *segmentFile) error {
		if s.old != nil {
			return nil
		}
		if s.sealed() {
			s.loadTables()
		}
		for records := range consumers {
			saved += s.readsSaved(records)
		}
		return nil
	})
	return saved, err
}

// readsSaved counts a consumer's jumps, except for those to another run of the new file. The caller holds a lease.
func (s *segmentFile) readsSaved(records iter.Seq[segment.LSN]) (jumps int) {
	last := s.lastLSN() // read before the places, which are stored first
	p := s.places.Load()
	var from, to int64 // of the previous record
	for lsn := range records {
		if lsn < s.base || lsn > last {
			continue
		}
		at := p.at(int(lsn - s.base))
		if from > 0 && at/segment.GroupedRun == from/segment.GroupedRun && at-to >= max(directPage, skippedShare*(to-from)) {
			jumps++
		}
		from, to = at, s.recordEnd(lsn, at)
	}
	return jumps
}

// IsComplete reports whether the file at a path is an old-generation file with all records of its range.
func IsComplete(path string) (complete bool) {
	if _, last := FileRange(filepath.Base(path)); last == 0 {
		return false
	}
	_ = inspect(path, func(c *candidate, _ *segment.OldDecoder) error { // an unreadable file is not complete
		complete = c.header.Required&segment.FeatureComplete != 0
		return nil
	})
	return complete
}
