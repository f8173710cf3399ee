package wal

import (
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// skimmer is the part of a Cursor that skips records by the tables of their files.
type skimmer struct {
	within segment.Range
	also   []segment.LSN // ascending

	file       *segmentFile
	selective  bool          // that file lies within the range, and has sound tables with flags
	wanted     []segment.LSN // its remaining records, if so
	inSnapshot bool          // the record read last was a topology snapshot
}

// Skim lets the cursor skip messages unread, in the files that lie entirely within a range. It still stops at topology snapshots, at the
// records with the flag [segment.Lasting], and at those in also, which must be ascending. It may stop at any other record.
func (c *Cursor) Skim(within segment.Range, also []segment.LSN) {
	c.skim = &skimmer{within: within, also: also}
}

// from returns the first record from lsn on at which the cursor must stop, or else the first one after the file.
func (k *skimmer) from(s *segmentFile, lsn segment.LSN) segment.LSN {
	if k.file != s {
		k.file, k.wanted, k.selective = s, nil, false
		if s.sealed() && k.within.From <= s.base && s.lastLSN() <= k.within.To {
			_ = s.guarded(k.list) // after an error every record is read, which reports it
		}
	}
	if !k.selective || k.inSnapshot || lsn == s.base && !s.continues {
		return lsn
	}
	next := s.lastLSN() + 1
	for _, list := range [][]segment.LSN{k.wanted, k.also} {
		if i, _ := slices.BinarySearch(list, lsn); i < len(list) {
			next = min(next, list[i])
		}
	}
	return next
}

// list reads the tables of k.file.
func (k *skimmer) list() error {
	s := k.file
	if s.old != nil {
		t := s.oldTables()
		if _, err := t.unreadable(s, s.base, s.lastLSN()); err != nil || len(t.damages) > 0 {
			return err
		}
		for at := range t.footer.All() {
			if !t.footer.OnlyPublishes(at.Block) {
				k.wanted = append(k.wanted, at.LSN)
			}
		}
		k.selective = true
		return nil
	}
	if !s.places.Load().footer.HasFlags() {
		return nil
	}
	footer := s.loadTables()
	for i := range footer.Count() {
		if footer.Flags(i)&segment.Lasting != 0 {
			k.wanted = append(k.wanted, s.base+segment.LSN(i))
		}
	}
	k.selective = footer.HasFlags() // rebuilt tables have none
	return nil
}
