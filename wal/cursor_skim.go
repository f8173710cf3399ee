package wal

import (
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// skimmer is the part of a Cursor that skips records by the tables of their files.
type skimmer struct {
	within segment.Range
	also   []segment.Range    // ascending and disjoint
	flags  segment.EntryFlags // of the other records to stop at
	exact  bool               // a Reader's: the kernel would read far more than each record

	file       *segmentFile
	selective  bool          // that file lies within the range, and has sound tables with flags
	wanted     []segment.LSN // its remaining records, if so
	inSnapshot bool          // the record read last was a topology snapshot
}

// Skim lets the cursor skip messages unread, in the files that lie entirely within a range. It still stops at topology snapshots, at the
// records with the flag [segment.Lasting], and at those in also, which must be ascending. It may stop at any other record.
func (c *Cursor) Skim(within segment.Range, also []segment.LSN) {
	c.skim = &skimmer{within: within, flags: segment.Lasting, exact: c.files.reader != nil}
	for _, lsn := range also {
		c.skim.also = append(c.skim.also, segment.Range{From: lsn, To: lsn})
	}
}

// SkimAround is like Skim, but also stops at the records with the flag [segment.Local]. also must be ascending and disjoint.
func (c *Cursor) SkimAround(within segment.Range, also []segment.Range) {
	c.skim = &skimmer{within: within, also: also, flags: segment.Lasting | segment.Local, exact: c.files.reader != nil}
}

// from returns the first record from lsn on at which the cursor must stop, or else the first one after the file.
func (k *skimmer) from(s *segmentFile, lsn segment.LSN) segment.LSN {
	if k.file != s {
		k.file, k.wanted, k.selective = s, nil, false
		if s.sealed() && k.within.From <= s.base && s.lastLSN() <= k.within.To {
			_ = s.guarded(k.list) // after an error every record is read, which reports it
		}
	}
	if !k.selective {
		return lsn
	}
	next := lsn
	if !k.inSnapshot && (lsn != s.base || s.continues) {
		next = s.lastLSN() + 1
		if i, _ := slices.BinarySearch(k.wanted, lsn); i < len(k.wanted) {
			next = k.wanted[i]
		}
		if i := sort.Search(len(k.also), func(i int) bool { return k.also[i].To >= lsn }); i < len(k.also) {
			next = min(next, max(k.also[i].From, lsn))
		}
	}
	if k.exact && s.old == nil && next <= s.lastLSN() && int64(len(k.wanted)) < s.size/sparseSkim {
		_ = s.guarded(func() error { // the read reports a fault
			if at := s.place(s.places.Load(), next); at != 0 {
				s.pages(at, s.recordEnd(next, at)).fetch()
			}
			return nil
		})
	}
	return next
}

// batchOf returns the offset of a record's batch in a segment that k skims, or 0. Walking the batches in between would read the file. k may
// be nil.
func (k *skimmer) batchOf(s *segmentFile, lsn segment.LSN) int64 {
	if k == nil || k.file != s || !k.selective {
		return 0
	}
	footer := s.checkedPlaces().footer
	for i := int(lsn - s.base); i >= 0 && footer.HasFlags(); i-- {
		if footer.Flags(i)&segment.BeginsBatch != 0 {
			at := footer.At(i) - segment.BatchHeaderSize
			if k.exact && at > 0 {
				s.pages(at, at+segment.BatchHeaderSize).fetch()
			}
			return max(at, 0)
		}
	}
	return 0
}

// sparseSkim is the average distance in bytes from which wanted records are read one by one.
const sparseSkim = 128 << 10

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
		if footer.Flags(i)&k.flags != 0 {
			k.wanted = append(k.wanted, s.base+segment.LSN(i))
		}
	}
	k.selective = footer.HasFlags() // rebuilt tables have none
	return nil
}
