package wal

import (
	"errors"
	"sort"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Find returns the first record that the log took in at or after t; Last+1 when there is none. The
// time that counts is the batch's, which the log gave and which never decreases.
// A file that cannot be read is skipped.
func (f *fileList) Find(t time.Time) segment.LSN {
	lsn, _ := f.search(t, true)
	return lsn
}

// FindExactly is Find for callers that must not miss a record. It fails with ErrUnreadable instead of skipping a file.
func (l *Log) FindExactly(t time.Time) (segment.LSN, error) { return l.search(t, false) }

func (f *fileList) search(t time.Time, skipUnreadable bool) (segment.LSN, error) {
	ms := t.UnixMilli()
	if time.UnixMilli(ms).Before(t) {
		ms++
	}
	if f.fetched != nil {
		return f.fetched.findTime(ms), nil
	}
	last := f.Last()
	list := f.list()
	i := sort.Search(len(list), func(i int) bool { return list[i].maxTime.Load() >= ms })
	for ; i < len(list); i++ {
		s := list[i]
		var lsn segment.LSN
		var ok bool
		err := f.lease(s)
		if err == nil {
			err = s.guarded(func() (err error) { lsn, ok, err = s.findTime(ms, last); return err })
			f.markRead(s)
			s.mapping.Release()
		}
		if errors.Is(err, ErrGone) && (!f.has(s) || f.refreshFor(s)) {
			return f.search(t, skipUnreadable)
		}
		if errors.Is(err, ErrUnreadable) && !skipUnreadable {
			return 0, err
		}
		if err != nil {
			f.logger.Error("segment skipped in a search by time", "cause", err)
		}
		if ok {
			return lsn, nil
		}
	}
	return last + 1, nil
}

// HasAny reports whether retirement and compaction have left a record of a range. One that cannot be read counts.
func (f *fileList) HasAny(r segment.Range) bool {
	for next := max(r.From, f.First()); next <= min(r.To, f.Last()); {
		s := f.find(next)
		switch {
		case s == nil: // it has just been retired
			next = max(next+1, f.First())
		case next > s.lastLSN():
			next = f.nextBase(next)
		case s.old == nil:
			return true
		default:
			if err := f.lease(s); errors.Is(err, ErrGone) {
				continue // the list has changed
			} else if err != nil {
				return true
			}
			_ = s.guarded(func() error { next = s.seek(next); return nil })
			s.mapping.Release()
			if next <= s.lastLSN() {
				return next <= r.To
			}
		}
	}
	return false
}

// findTime returns the file's first record from a time on, unless that is after last. The caller holds a lease.
func (s *segmentFile) findTime(ms int64, last segment.LSN) (segment.LSN, bool, error) {
	if s.old != nil {
		return s.findOldTime(ms)
	}
	start := s.skipBatches(func(h segment.BatchHeader) bool { return h.Time >= ms })
	// The order matters: what lies before an end seen now is fully written.
	data := s.mapping.Bytes()[:s.end.Load()]
	sound := true
	for at := start; at < len(data); {
		if at > start { // only after damage
			s.warm(int64(at), int64(at))
		}
		batch, ok := segment.PeekBatch(data, at, s.epoch)
		if !ok {
			at += 8 // damaged; the next header is found by looking
			sound = false
			continue
		}
		if batch.Time >= ms {
			if gone := s.gone(); !sound && gone != nil {
				return 0, false, gone
			}
			first := max(batch.First, s.base)
			return first, first <= last, nil
		}
		at += batch.Length
	}
	return 0, false, s.gone()
}
