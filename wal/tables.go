package wal

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
)

// The tables of a footer say where each record is. They grow with the log: 4 bytes a record are 400 MB for 100 million messages.
// So Open reads and checks only the heads of footers, whose size is fixed.
//
// Reading a record needs no checked table: number and checksum prove that it is the right one. So the tables are checked when a
// place turns out to be wrong. Two things cannot prove themselves, and need checked tables before use: the list of route sets,
// and which records an old-generation file holds.
//
// Tables that are damaged or unreadable are rebuilt in memory from the records. The file stays as it is, and Verify reports it.
//
// Pages that cannot be read during a rebuild may be readable later. Until then their records are unavailable, and each request for
// one of them tries the disk again.

// rebuilt describes tables that were rebuilt in memory.
type rebuilt struct {
	unread []int64      // offsets of the pages that could not be read
	tried  atomic.Int64 // how many tries since, in turns
}

// pagesPerTry bounds the pages that are tried for each requested record: the unreadable ones may be a whole file.
const pagesPerTry = 8

// hasUnread reports whether a record that was not found may be on an unreadable page; r may be nil.
func (r *rebuilt) hasUnread() bool { return r != nil && len(r.unread) > 0 }

// retry tries some of the pages that could not be read; nil says that one of them can be read now.
func (r *rebuilt) retry(s *segmentFile) (err error) {
	for range min(pagesPerTry, len(r.unread)) {
		at := r.unread[int(r.tried.Add(1)-1)%len(r.unread)]
		var b [1]byte
		if err = s.guarded(func() error { copy(b[:], s.mapping.Bytes()[at:]); return nil }); err == nil {
			return nil
		}
	}
	return err
}

// errReadableAgain is why tables are rebuilt once more.
var errReadableAgain = errors.New("previously unreadable data is readable again")

// checkedPlaces returns places whose tables are checked or rebuilt. The caller holds a lease.
func (s *segmentFile) checkedPlaces() *places {
	if p := s.places.Load(); p.footer == nil || p.checked {
		return p
	}
	s.tables.Lock()
	defer s.tables.Unlock()
	p := s.places.Load()
	if p.checked {
		return p
	}
	if err := s.guarded(p.footer.Check); err != nil {
		if s.gone() != nil {
			return p
		}
		return s.rebuildLocked(p, err)
	}
	p = &places{footer: p.footer, checked: true}
	s.places.Store(p)
	return p
}

// repairTables is called when p has led to a wrong place. It returns rebuilt tables, or p if p is sound: then the record itself is
// damaged. The caller holds a lease. An error matches ErrUnreadable: the record may be on an unreadable page.
func (s *segmentFile) repairTables(p *places) (*places, error) {
	s.tables.Lock()
	defer s.tables.Unlock()
	if now := s.places.Load(); now != p {
		return now, nil
	}
	switch {
	case p.footer == nil:
		return p, nil
	case p.rebuilt == nil:
		if err := s.guarded(p.footer.Check); err != nil {
			return s.rebuildLocked(p, err), nil
		}
		return p, nil
	case !p.rebuilt.hasUnread():
		return p, nil
	}
	if err := p.rebuilt.retry(s); err != nil {
		return p, err
	}
	return s.rebuildLocked(p, errReadableAgain), nil
}

// rebuildLocked rebuilds the tables of a segment from its batches. The caller holds s.tables.
func (s *segmentFile) rebuildLocked(p *places, cause error) *places {
	head := p.footer.Summary
	var scan *segment.Scan
	unread := s.readWithGaps(head.End, func(data []byte) { scan = scanBehind(data, head) })
	footer, err := scannedFooter(scan)
	if err != nil {
		return p // never: the head was parsed, and the number of places is what it says
	}
	s.reportRebuilt("batches", cause, scan.Damages, unread)
	p = &places{footer: &footer, checked: true, rebuilt: &rebuilt{unread: unread}}
	s.places.Store(p)
	return p
}

// scanBehind reads the batches of a segment whose footer has a sound head.
func scanBehind(data []byte, head segment.Summary) *segment.Scan {
	scan := segment.ScanFile(data, segment.ScanConfig{Epoch: head.Epoch, First: head.First, Before: head.Last + 1, End: head.End})
	// Records missing at the end get no place. Their number is bounded by the footer's length.
	scan.Places = append(scan.Places, make([]uint32, head.Count()-len(scan.Places))...)
	scan.Summary = head
	return scan
}

// oldTables is what an old-generation file holds.
type oldTables struct {
	footer  segment.OldFooter
	damages []segment.Damage // found when the tables were rebuilt: these records may be lost
	rebuilt *rebuilt         // nil = they are the file's own
}

// unreadable returns an error if a record in from..to may be on an unreadable page, and the first such record number.
func (t *oldTables) unreadable(s *segmentFile, from, to segment.LSN) (first segment.LSN, err error) {
	if !t.rebuilt.hasUnread() {
		return 0, nil
	}
	for _, d := range t.damages {
		if d.From <= to && d.To >= from {
			return max(from, d.From), unreadable(s.path, t.rebuilt.unread[0])
		}
	}
	return 0, nil
}

// oldTables returns the checked or rebuilt tables of an old-generation file. The caller holds a lease.
func (s *segmentFile) oldTables() *oldTables {
	if t := s.old.tables.Load(); t != nil {
		return t
	}
	s.tables.Lock()
	defer s.tables.Unlock()
	if t := s.old.tables.Load(); t != nil {
		return t
	}
	s.pages(s.end.Load(), s.size).fetch()
	t := &oldTables{footer: s.old.head}
	if err := s.guarded(t.footer.Check); err != nil {
		return s.rebuildOldLocked(err)
	}
	s.old.tables.Store(t)
	return t
}

// repairOldTables is repairTables of an old-generation file.
func (s *segmentFile) repairOldTables(t *oldTables) (*oldTables, error) {
	s.tables.Lock()
	defer s.tables.Unlock()
	if now := s.old.tables.Load(); now != t {
		return now, nil
	}
	switch {
	case t.rebuilt == nil:
		if err := s.guarded(t.footer.Check); err != nil {
			return s.rebuildOldLocked(err), nil
		}
		return t, nil
	case !t.rebuilt.hasUnread():
		return t, nil
	}
	if err := t.rebuilt.retry(s); err != nil {
		return t, err
	}
	return s.rebuildOldLocked(errReadableAgain), nil
}

// rebuildOldLocked rebuilds the tables of an old-generation file from its blocks. The caller holds s.tables.
func (s *segmentFile) rebuildOldLocked(cause error) *oldTables {
	header := segment.OldHeader{Epoch: s.epoch, First: s.base, Last: s.lastLSN(), Created: s.minTime.Load()}
	var scan segment.OldScan
	var err error
	unread := s.readWithGaps(s.end.Load(), func(data []byte) { scan, err = segment.ScanOld(data, header, s.old.cache.decoder) })
	if err != nil {
		// The blocks contradict each other, so none is believed.
		scan = segment.OldScan{Damages: []segment.Damage{{From: s.base, To: s.lastLSN(), Reason: "old-generation file unreadable: " + err.Error()}}}
	}
	s.reportRebuilt("blocks", cause, scan.Damages, unread)
	t := &oldTables{footer: scan.Footer, damages: scan.Damages, rebuilt: &rebuilt{unread: unread}}
	s.old.tables.Store(t)
	return t
}

// readWithGaps calls read with the file up to end. If some pages cannot be read, it calls read again with a copy that has zeros
// in their place, and returns their offsets.
func (s *segmentFile) readWithGaps(end int64, read func(data []byte)) (unread []int64) {
	data := s.mapping.Bytes()[:end]
	if s.guarded(func() error { read(data); return nil }) == nil {
		return nil
	}
	whole := make([]byte, end)
	page := int64(os.Getpagesize())
	for at := int64(0); at < end; at += page {
		to := min(at+page, end)
		if s.guarded(func() error { copy(whole[at:to], data[at:to]); return nil }) != nil {
			clear(whole[at:to])
			unread = append(unread, at)
		}
	}
	read(whole)
	return unread
}

// lastUnknown returns the last record number, from lsn on, that is unknown because its page cannot be read. It is lsn if only that
// record is concerned. The caller holds a lease.
func (s *segmentFile) lastUnknown(lsn segment.LSN) segment.LSN {
	to := lsn
	if s.old != nil {
		if t := s.oldTables(); t.rebuilt.hasUnread() {
			for _, d := range t.damages {
				if d.From <= lsn && d.To >= lsn {
					to = d.To
				}
			}
			if i := t.footer.Seek(lsn + 1); i < t.footer.Records() { // other blocks of the window may be readable
				to = min(to, t.footer.Record(i).LSN-1)
			}
		}
	} else if p := s.places.Load(); p.rebuilt.hasUnread() {
		for to < s.lastLSN() && p.footer.At(int(to+1-s.base)) == 0 {
			to++
		}
	}
	return to
}

// reportRebuilt logs the damage, as Open does.
func (s *segmentFile) reportRebuilt(source string, cause error, damages []segment.Damage, unread []int64) {
	found := []Quarantine{{s.path, 0, s.base, s.base - 1, "footer rebuilt from the " + source + ": " + cause.Error()}}
	if len(unread) > 0 {
		// Which damage is theirs is unknown until they can be read.
		found = append(found, Quarantine{s.path, unread[0], s.base, s.base - 1, fmt.Sprintf(
			"%d pages from here on cannot be read; their records are retried on each request", len(unread))})
		damages = nil
	}
	for _, d := range damages {
		found = append(found, Quarantine{s.path, d.Offset, d.From, d.To, d.Reason})
	}
	for _, q := range found {
		s.logger.Error("corruption in synced records", "where", q.String())
	}
}

// checkTables checks the tables of a file that was found, as its first reader would.
func (c *candidate) checkTables(decoder *segment.OldDecoder) {
	switch {
	case c.checked || c.unused:
		return
	case c.old != nil:
		if err := c.old.footer.Check(); err != nil {
			c.scanOld(err, decoder)
		}
	case c.footer != nil:
		c.tableFault = c.footer.Check()
	}
	c.checked = true
}
