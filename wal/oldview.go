package wal

import (
	"bytes"
	"errors"
	"iter"
	"slices"

	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/segment"
)

// A compacted file has two kinds of readers. A consumer reads the blocks of one queue. It must not use the record table, which has
// entries for all queues and can be many times larger than those blocks. A cursor reads in log order, and so needs all blocks of a window
// at once, however busy the cache is.

// viewBlocks is how many decompressed blocks a view may keep in memory through its records. Further records are copied: a view with
// small records from many places must not keep a block for each.
const viewBlocks = 8

// oldView is a view's state for reading old-generation files.
type oldView struct {
	inOrder bool       // the view is a cursor's
	window  openWindow // if inOrder

	missedBlock bool // the last block had to be read from the disk by itself

	recent []blockKey     // the blocks that were used last, the latest first; at most viewBlocks
	blocks []*cachedBlock // those that the records given since Release are in
}

func (o *oldView) releaseBlocks() {
	clear(o.blocks)
	o.blocks, o.window = o.blocks[:0], openWindow{}
}

// oldRecord returns a record of an old-generation file.
func (v *View) oldRecord(s *segmentFile, lsn segment.LSN) (segment.Record, error) {
	if v.inOrder {
		return s.oldRecord(lsn, v)
	}
	for _, b := range slices.Backward(v.blocks) {
		if record := b.find(s, lsn); record != nil {
			return record, nil
		}
	}
	if b, record := s.old.cache.findAmong(v.recent, s, lsn); record != nil {
		return v.borrow(b, record), nil
	}
	if b := v.blockBeginningWith(s, lsn); b != nil {
		if record := b.find(s, lsn); record != nil {
			return v.borrow(b, record), nil
		}
	}
	return s.oldRecord(lsn, v)
}

// blockBeginningWith returns the block whose first record is lsn, or nil. The block table need not be checked, because the record's
// number and checksum prove the result.
func (v *View) blockBeginningWith(s *segmentFile, lsn segment.LSN) *cachedBlock {
	if t := s.old.tables.Load(); t != nil && (t.rebuilt != nil || len(t.damages) > 0) {
		return nil
	}
	s.pages(s.old.head.BlockTable()).fetch()
	block, found := segment.OldBlock{}, false
	_ = s.guarded(func() error { block, found = s.blockFrom(lsn); return nil }) // the record table's reader handles a fault
	if !found {
		return nil
	}
	return s.old.cache.block(s, block, v)
}

// recordInBlock returns the record that an entry of the record table names.
func (v *View) recordInBlock(s *segmentFile, footer *segment.OldFooter, at segment.OldRecord) (segment.Record, error) {
	if v.inOrder {
		return v.window.record(footer, at, func(block segment.OldBlock) ([]byte, error) {
			b := s.old.cache.block(s, block, v)
			return b.raw, b.err
		})
	}
	b := s.old.cache.block(s, footer.Block(at.Block), v)
	if b.err != nil {
		return nil, b.err
	}
	record, err := footer.RecordIn(b.raw, at)
	if err != nil {
		return nil, err
	}
	return v.borrow(b, record), nil
}

// noteUse makes a block the first one in which the view looks for a record.
func (o *oldView) noteUse(b *cachedBlock) {
	o.recent = slices.DeleteFunc(o.recent, func(key blockKey) bool { return key == b.key })
	o.recent = slices.Insert(o.recent[:min(len(o.recent), viewBlocks-1)], 0, b.key)
}

// borrow notes the use of a block, and returns its record or a copy.
func (o *oldView) borrow(b *cachedBlock, record segment.Record) segment.Record {
	o.noteUse(b)
	if len(o.blocks) == viewBlocks {
		return bytes.Clone(record)
	}
	o.blocks = append(o.blocks, b)
	return record
}

// loadBlock brings the compressed bytes of a block into memory.
func (v *View) loadBlock(s *segmentFile, b segment.OldBlock) {
	if r := s.blockPages(b); r.to > 0 {
		v.load(r)
		v.missedBlock, v.sparse = v.sparse && b.Raw >= ownBlock, false
	}
}

const (
	// ownBlock is the size from which a block has only one queue's records. In a shared block, they are seldom the first.
	ownBlock = 16 << 10
	// blockLookahead is how many upcoming records requestBlocks looks at.
	blockLookahead = 2048
)

// requestBlocks has the disk read the blocks that begin with some of these records. A queue's blocks lie far apart, so each would
// otherwise cost a round trip to the disk. It waits only if the disk must not be left busy.
func (v *View) requestBlocks(records iter.Seq[segment.LSN]) {
	v.missedBlock = false
	upcoming := make([]segment.LSN, 0, blockLookahead)
	for lsn := range records {
		if upcoming = append(upcoming, lsn); len(upcoming) == blockLookahead {
			break
		}
	}
	var ranges []pageRange
	_ = v.use(nil, func(segment.Record) error {
		limit, _ := v.readLimit()
		room := min(int64(limit)*pace.ReadBytes, prefetchBytes)
		for i := 0; i < len(upcoming) && room > 0; i++ {
			r := v.pagesOf(upcoming[i])
			if v.current == nil || v.current.old == nil {
				break
			}
			if room -= r.to - r.from; r.from < r.to && room >= 0 && !r.cached() {
				r.countMiss()
				ranges, _ = appendPages(ranges, r)
			}
		}
		return nil
	})
	readTogether(ranges, 0)
}

// openWindow keeps the blocks of one window for a reader in log order.
type openWindow struct {
	footer *segment.OldFooter
	first  int
	blocks map[int]openBlock
}

type openBlock struct {
	raw []byte
	err error
}

// record returns the record that at names. It calls load once for each block, unless the block could not be read.
func (w *openWindow) record(footer *segment.OldFooter, at segment.OldRecord, load func(segment.OldBlock) ([]byte, error)) (segment.Record, error) {
	if first := footer.Window(at.Block); footer != w.footer || first != w.first {
		*w = openWindow{footer: footer, first: first, blocks: map[int]openBlock{}}
	}
	b, known := w.blocks[at.Block]
	if !known || b.err != nil && errors.Is(b.err, ErrUnreadable) {
		b.raw, b.err = load(footer.Block(at.Block))
		w.blocks[at.Block] = b
	}
	if b.err != nil {
		return nil, b.err
	}
	return footer.RecordIn(b.raw, at)
}
