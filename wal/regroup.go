package wal

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"

	"github.com/millrace-mq/millrace/segment"
)

// ErrWideRoutes reports that a segment is not regrouped because its messages went to too many queues. A segment lists those once, in a
// route set, but the new file would list them in each message.
var ErrWideRoutes = errors.New("the lists of queues would be larger than the segment")

// Regroup replaces the sealed segment of records from to to by an old-generation file that has all of them, grouped by queue. The
// consumer of one queue then reads its messages in runs. Since no record is dropped, the segment may be part of the history.
//
// Records keep their numbers and times, but their batches are gone: [Log.Entries] and [Log.Walk] report ErrGone for them. Regrouping uses
// only disk time that clients leave idle. The exception is a scattered segment just before the active one: it is still in memory, so its
// regrouping outruns the appends. Its errors and its crash safety are those of [Log.Compact].
func (l *Log) Regroup(ctx context.Context, from, to segment.LSN) (Compacted, error) {
	s := l.find(from)
	if s == nil || s.old != nil || s.lastLSN() != to { // the compaction checks the rest
		return Compacted{}, fmt.Errorf("regroup records %d to %d: no segment has just these: %w", from, to, ErrGone)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	room := s.end.Load() // for queue ids, which take a byte or more each
	keep := func(_ segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) {
		if room -= int64(len(queues)); room < 0 {
			cancel()
		}
		return queues, room >= 0
	}
	outruns := s.isScattered() && len(l.listFrom(from)) == 2
	if outruns {
		ended := make(chan struct{})
		l.Sharing.outrunning.Store(&ended)
		defer close(ended)
		defer l.Sharing.outrunning.CompareAndSwap(&ended, nil)
	}
	done, err := l.RunCompaction(ctx, Compaction{From: from, To: to, Filter: keep, Ready: ctx.Err, complete: true, outruns: outruns})
	if room < 0 {
		return Compacted{}, fmt.Errorf("regroup records %d to %d: %w", from, to, ErrWideRoutes)
	}
	return done, err
}

// AwaitsRegrouping tells callers that append much whether to wait. It returns a channel if the disk is slow, and the active segment is
// about to push the previous one out of the write buffer before that is regrouped. The channel is closed when the regrouping has ended.
//
// It returns nil on a fast disk, where appends can be several times faster than regrouping, and scattered reads are cheap.
func (l *Log) AwaitsRegrouping() <-chan struct{} {
	ended := l.Sharing.outrunning.Load()
	if ended == nil || !l.direct.diskIsSlow() {
		return nil
	}
	if list := l.list(); len(list) == 0 || list[len(list)-1].end.Load() < l.cfg.SegmentSize/4*3 { // the rest is for those that append little
		return nil
	}
	return *ended
}

// Appends are scattered if they have at least leastScattered bytes, and a jump for each bytesPerJump. Their consumers would then need
// 16 times as many disk operations as writing them again does.
const (
	leastScattered = 4 << 20
	bytesPerJump   = 16 << 10
)

func isScattered(jumps, bytes int64) bool {
	return bytes >= leastScattered && jumps*bytesPerJump >= bytes
}

func (s *segmentFile) isScattered() bool { return isScattered(s.jumps.Load(), s.end.Load()) }

// ReadsSaved estimates how many disk reads [Log.Regroup] would save consumers of the segment that begins with record base. Each consumer reads
// one of the ascending lists of records. The segment need not be sealed, and only its tables are read.
func (v *View) ReadsSaved(base segment.LSN, consumers iter.Seq[iter.Seq[segment.LSN]]) (saved int, err error) {
	err = withFile(v.files, base, func(s *segmentFile) error {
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
		if from > 0 && at/segment.GroupedRun == from/segment.GroupedRun && segment.IsJump(at-to, to-from) {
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
