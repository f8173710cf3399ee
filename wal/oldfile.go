package wal

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
)

// oldFile holds the tables of an old-generation file, which a segmentFile has instead of places.
type oldFile struct {
	head   segment.OldFooter         // whose tables may be unchecked
	tables atomic.Pointer[oldTables] // nil = unchecked; see segmentFile.oldTables
	cache  *blockCache
}

// newOldFile is for tables that are checked or rebuilt.
func newOldFile(t *oldTables, cache *blockCache) *oldFile {
	old := &oldFile{head: t.footer, cache: cache}
	old.tables.Store(t)
	return old
}

func (s *segmentFile) adoptOld(old *oldFile) {
	s.old = old
	s.end.Store(old.head.End)
	s.last.Store(uint64(old.head.Last))
	s.minTime.Store(old.head.MinTime)
	s.maxTime.Store(old.head.MaxTime)
}

// oldRecord finds a record through the record table, for v. The caller holds a lease.
func (s *segmentFile) oldRecord(lsn segment.LSN, v *View) (record segment.Record, err error) {
	t := s.oldTables()
	record, err = s.oldRecordIn(t, lsn, v)
	if err == nil || errors.Is(err, ErrUnreadable) {
		return record, err
	}
	// Removed records are seldom requested. So the tables may have been damaged since they were checked.
	if now, cause := s.repairOldTables(t); cause != nil {
		if first, _ := t.unreadable(s, lsn, lsn); first == 0 {
			return nil, err
		}
		return nil, fmt.Errorf("%s: record %d: %w", s.path, lsn, cause)
	} else if now != t {
		record, err = s.oldRecordIn(now, lsn, v)
		if _, cause := now.unreadable(s, lsn, lsn); err != nil && cause != nil {
			return nil, fmt.Errorf("%s: record %d: %w", s.path, lsn, cause)
		}
	}
	return record, err
}

// oldRecordIn is oldRecord with given tables, which are taken for sound.
func (s *segmentFile) oldRecordIn(t *oldTables, lsn segment.LSN, v *View) (record segment.Record, err error) {
	var at segment.OldRecord
	if i := t.footer.Seek(lsn); i < t.footer.Records() {
		at = t.footer.Record(i)
	}
	if at.LSN != lsn {
		for _, d := range t.damages {
			if lsn >= d.From && lsn <= d.To {
				return nil, s.damaged(lsn, d.Offset, d.Reason)
			}
		}
		return nil, fmt.Errorf("record %d: %w (removed by compaction, see %s)", lsn, ErrGone, s.path)
	}
	if record, err = v.recordInBlock(s, &t.footer, at); err != nil {
		return nil, fmt.Errorf("%s: record %d: %w", s.path, lsn, err)
	}
	return record, nil
}

// oldSetRecords is setRecords for an old-generation file, whose footer does not list them.
func (s *segmentFile) oldSetRecords(dst []segment.LSN, v *View) ([]segment.LSN, error) {
	if sets := s.sets.Load(); sets == nil {
		found, footer := []uint32{}, &s.oldTables().footer
		for at := range footer.All() {
			if footer.OnlyPublishes(at.Block) {
				continue
			}
			if record, err := v.recordInBlock(s, footer, at); errors.Is(err, ErrUnreadable) {
				return dst, err
			} else if err == nil && record.Kind() == segment.KindRouteSet {
				found = append(found, uint32(at.LSN-s.base))
			}
		}
		s.sets.Store(&found)
	}
	for _, n := range *s.sets.Load() {
		dst = append(dst, s.base+segment.LSN(n))
	}
	return dst, nil
}

// seek returns the number of the first record from lsn on that the file has, or last+1 if there is none. If records before that
// one may be on unreadable pages, it returns the first of those.
func (s *segmentFile) seek(lsn segment.LSN) segment.LSN {
	t := s.oldTables()
	next := s.lastLSN() + 1
	if i := t.footer.Seek(lsn); i < t.footer.Records() {
		next = t.footer.Record(i).LSN
	}
	if first, _ := t.unreadable(s, lsn, next-1); first != 0 {
		return first
	}
	return next
}

// findOldTime is findTime of an old-generation file.
func (s *segmentFile) findOldTime(ms int64) (segment.LSN, bool, error) {
	t := s.oldTables()
	if _, err := t.unreadable(s, s.base, s.lastLSN()); err != nil {
		return 0, false, err
	}
	i := t.footer.SeekTime(ms)
	if i == t.footer.Records() {
		return 0, false, nil
	}
	return t.footer.Record(i).LSN, true, nil
}
