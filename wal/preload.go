package wal

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Prefetch serves a consumer's writer, which reads each record once and skips none. Other readers skip records, or pass them on to be read
// again. They use Preload, which fills the page cache and so keeps no state in the view.

// InMemory reports whether a record can be read without waiting for the disk, and does not wait itself. That is also true if the read
// will fail at once. From this call until Release, the view reads nothing ahead on behalf of a record that is in memory.
func (v *View) InMemory(lsn segment.LSN) bool {
	v.probes = true
	s, err := v.at(lsn)
	if err != nil || s.old == nil && !s.sealed() && !s.bypassed.Load() {
		return true
	}
	found := true // the read reports a fault
	_ = v.use(nil, func(segment.Record) error {
		if s.old != nil {
			found = v.blockInMemory(s, lsn)
		} else {
			found = s.recordInMemory(lsn)
		}
		return nil
	})
	return found
}

// recordInMemory is InMemory for a segment. It may fault.
func (s *segmentFile) recordInMemory(lsn segment.LSN) bool {
	p := s.places.Load()
	if p.footer != nil && p.rebuilt == nil {
		if part, r := s.tablePart(p.footer, int(lsn-s.base)); !s.tableWarmed.has(part) && !r.cached() {
			return false
		}
	}
	at := s.place(p, lsn)
	if at == 0 || !s.onDisk(p, at) {
		return true
	}
	r := s.pages(at, s.recordEnd(lsn, at))
	return s.cached(r.from, r.to) || r.cached()
}

// blockInMemory is InMemory for an old-generation file. It decompresses the record's block, because only that shows which other records
// the block has. It may fault.
func (v *View) blockInMemory(s *segmentFile, lsn segment.LSN) bool {
	cache := s.old.cache
	if b := cache.holder(v.recent, s, lsn); b != nil {
		v.noteUse(b)
		return true
	}
	block, known := segment.OldBlock{}, false
	if s.pages(s.old.head.BlockTable()).cached() {
		block, known = s.blockFrom(lsn)
	}
	if !known {
		if !s.oldTablePages().cached() {
			return false
		}
		if block, known = s.blockWith(lsn); !known {
			return true
		}
	}
	if !s.blockPages(block).cached() {
		return false
	}
	if block.Count > 1 {
		v.noteUse(cache.block(s, block, v))
	}
	return true
}

// holder returns the cached block that has a record, or nil. It tries the likely blocks first.
func (c *blockCache) holder(likely []blockKey, s *segmentFile, lsn segment.LSN) *cachedBlock {
	for _, key := range likely {
		if key.file != s {
			continue
		}
		if b := c.touchIfHas(key, lsn); b != nil {
			return b
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for e := c.mu.used.Front(); e != nil; e = e.Next() {
		if b := e.Value.(*cachedBlock); b.key.file == s && b.search(lsn) != nil {
			c.mu.used.MoveToFront(e)
			return b
		}
	}
	return nil
}

// blockFrom returns the block that begins with a record. It reads only the block table, and may fault.
func (s *segmentFile) blockFrom(lsn segment.LSN) (block segment.OldBlock, found bool) {
	if i := s.old.head.SeekBlock(lsn); i >= 0 {
		block = s.old.head.Block(i)
	}
	return block, block.First == lsn
}

// blockWith returns the block that has a record. It reads the record table, and may fault.
func (s *segmentFile) blockWith(lsn segment.LSN) (block segment.OldBlock, found bool) {
	footer := &s.oldTables().footer
	if i := footer.Seek(lsn); i < footer.Records() {
		if at := footer.Record(i); at.LSN == lsn {
			return footer.Block(at.Block), true
		}
	}
	return block, false
}

func (s *segmentFile) oldTablePages() pageRange { return s.pages(s.end.Load(), s.size) }

// blockPages returns no pages if a damaged table names a place outside the file.
func (s *segmentFile) blockPages(b segment.OldBlock) pageRange {
	if b.Offset <= 0 || b.Offset >= s.size || b.Compressed <= 0 {
		return pageRange{file: s}
	}
	return s.pages(b.Offset, b.Offset+int64(b.Compressed))
}

// Preload is called before the first of these records is read. If that one is not in memory, Preload has the disk read it together with
// some that follow, and waits for them. Any view can then read them, in any order. Errors are left to those reads.
func (v *View) Preload(records []segment.LSN) {
	if len(records) == 0 || v.InMemory(records[0]) {
		return
	}
	if d := &v.current.demand; !d.dense(time.Now()) || d.thrashes() { // otherwise the read of the first record is a large one
		var ranges []pageRange
		_ = v.use(nil, func(segment.Record) error { ranges = v.planPreload(records); return nil })
		v.loadTogether(ranges)
	}
	if !v.InMemory(records[0]) {
		_ = v.Read(records[0], func(segment.Record) error { return nil })
	}
}

// planPreload returns the pages that one Preload reads. They count as demand when their records are read. It may fault.
func (v *View) planPreload(records []segment.LSN) (ranges []pageRange) {
	var previous pageRange
	var indexed *segmentFile // the old-generation file whose record table is used
	for i, places, bytes := 0, 0, int64(0); i < len(records) && places < prefetchRecords && bytes < prefetchBytes; i++ {
		r := v.pagesOf(records[i])
		if s := v.current; i == 0 && r.file == nil && s != nil && s.old != nil { // its queue may share blocks with others
			s.oldTablePages().fetch()
			indexed = s
		}
		if r.file == nil && indexed != nil && v.current == indexed {
			if block, found := indexed.blockWith(records[i]); found {
				r = indexed.blockPages(block)
			}
		}
		if r.file == nil || r == previous {
			continue
		}
		previous, places = r, places+1
		if r.to = min(r.to, r.from+prefetchBytes); r.cached() {
			continue
		}
		var added int64
		ranges, added = appendPages(ranges, r)
		bytes += added
	}
	return ranges
}

// pagesOf returns the pages of a record in a segment on disk, or of the block that begins with it. Otherwise the file is nil. It may fault.
func (v *View) pagesOf(lsn segment.LSN) pageRange {
	if s, err := v.at(lsn); err == nil && s.old != nil {
		if v.tabled != s {
			v.tabled = s
			s.pages(s.old.head.BlockTable()).fetch()
		}
		if block, found := s.blockFrom(lsn); found {
			return s.blockPages(block)
		}
	} else if s, at, end := v.locate(lsn); s != nil {
		return s.pages(at, end)
	}
	return pageRange{}
}

// loadTogether has the disk read the ranges at once, as far as its limit allows, and waits for all.
func (v *View) loadTogether(ranges []pageRange) {
	if len(ranges) == 0 {
		return
	}
	for _, r := range ranges {
		r.countMiss()
	}
	readTogether(ranges, len(ranges))
	for _, r := range slices.Backward(ranges) {
		if !r.cached() {
			r.await()
		}
	}
	v.waited()
}

// waited calls the hook [Disk.ReadWaited].
func (v *View) waited() {
	if v.log != nil && v.log.cfg.Disk.ReadWaited != nil {
		v.log.cfg.Disk.ReadWaited()
	}
}

// InMemory is [View.InMemory] for the record that Next would move to. The present record is invalid afterwards.
func (c *Cursor) InMemory() bool {
	v := &c.view
	if s := v.current; s != nil && c.next > s.lastLSN() {
		v.Release()
	}
	if c.next <= v.cachedTo {
		return true
	}
	s, err := v.at(c.next)
	if err != nil || s.old == nil {
		return v.InMemory(c.next)
	}
	if v.probes = true; !s.oldTablePages().cached() {
		return false
	}
	found := true // Next reports a fault
	_ = v.use(nil, func(segment.Record) error {
		pages, last := s.windowOf(c.next)
		if found = pages.cached(); found {
			v.cachedTo = last
		}
		return nil
	})
	return found
}

// windowOf returns the pages and the last record of the window that has a record. It may fault.
func (s *segmentFile) windowOf(lsn segment.LSN) (pages pageRange, last segment.LSN) {
	footer := &s.oldTables().footer
	if footer.Blocks() == 0 {
		return pageRange{file: s}, s.lastLSN()
	}
	first := footer.Window(max(footer.SeekBlock(lsn), 0))
	end := first + 1
	for end < footer.Blocks() && footer.Window(end) == first {
		end++
	}
	if last = s.lastLSN(); end < footer.Blocks() {
		last = min(last, footer.Block(end).First-1)
	}
	pages = s.blockPages(footer.Block(first))
	pages.to = max(pages.to, s.blockPages(footer.Block(end-1)).to)
	return pages, last
}

// preloader is a view's state for InMemory and Preload. Release resets it.
type preloader struct {
	probes   bool         // InMemory has been called
	tabled   *segmentFile // the old-generation file whose block table was loaded last
	cachedTo segment.LSN  // the end of the window that a cursor has found in memory
}
