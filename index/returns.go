package index

import (
	"encoding/binary"
	"iter"
	"math"
	"math/bits"

	"github.com/millrace-mq/millrace/segment"
)

// MergeReturns replaces the count in Entry.Returns of each live entry within [from, to] by what merge makes of it, which must not be 0.
func (q *Queue) MergeReturns(from, to segment.LSN, merge func(returns uint32) uint32) {
	for i := q.firstReaching(from); i < len(q.chunks) && q.chunks[i].base <= to; i++ {
		c := q.chunks[i]
		if c.live == 0 || !q.touch(c) {
			continue
		}
		for slot := c.search(from); slot < int(c.n) && c.lsn(slot) <= to; slot++ {
			if testBit(c.page.live, slot) {
				c.page.countReturn(slot, merge)
				c.bitsDirty, q.dirty = true, true
			}
		}
	}
}

// Returned yields the live entries within [from, to] whose Entry.Returns is not 0. It pages in only chunks that are stored with bitmaps,
// and skips those that it cannot read: see Err. The caller may take the entries, but must not settle them.
func (q *Queue) Returned(from, to segment.LSN) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for i := q.firstReaching(from); i < len(q.chunks) && q.chunks[i].base <= to; i++ {
			c := q.chunks[i]
			if c.page == nil && !c.hasBitmaps || c.page != nil && c.page.returns() == nil || !q.touch(c) {
				continue
			}
			returns := c.page.returns()
			for slot := c.search(from); returns != nil && slot < int(c.n) && c.lsn(slot) <= to; slot++ {
				if returns[slot] == 0 || !testBit(c.page.live, slot) {
					continue
				}
				var e Entry
				q.read(&e, c, slot)
				if !yield(e) {
					return
				}
			}
		}
	}
}

// returned is a slot with the number of times that its entry was returned.
type returned struct {
	slot  uint16
	count uint32
}

// countReturn changes the count of an entry of a loaded page.
func (p *page) countReturn(slot int, change func(uint32) uint32) uint32 {
	rare := p.makeOptional()
	if rare.returns == nil {
		rare.returns = make([]uint32, len(p.entries))
	}
	rare.returns[slot] = change(rare.returns[slot])
	return rare.returns[slot]
}

// appendReturns appends the live entries that were returned.
func (p *page) appendReturns(dst []returned) []returned {
	returns := p.returns()
	if returns == nil {
		return dst
	}
	for w, rest := range p.live {
		for ; rest != 0; rest &= rest - 1 {
			slot := w<<6 + bits.TrailingZeros64(rest)
			if count := returns[slot]; count > 0 {
				dst = append(dst, returned{uint16(slot), count})
			}
		}
	}
	return dst
}

// appendReturns encodes how many there are, and each by its distance from the slot
// behind the one before and its count less one.
func appendReturns(dst []byte, returns []returned) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(returns)))
	next := uint16(0)
	for _, r := range returns {
		dst = binary.AppendUvarint(dst, uint64(r.slot-next))
		dst = binary.AppendUvarint(dst, uint64(r.count-1))
		next = r.slot + 1
	}
	return dst
}

// returns is the inverse of appendReturns for a chunk of n slots.
func (d *decoder) returns(n int) []returned {
	count := d.bounded(uint64(n), "number of returned entries")
	// Each takes two bytes or more.
	if count == 0 || uint64(len(d.rest)) < 2*count {
		d.fault("no returned entries, or payload too short")
		return nil
	}
	returns, next := make([]returned, 0, count), 0
	for range count {
		slot := next + int(d.bounded(chunkSlots, "slot"))
		times := d.bounded(math.MaxUint32-1, "number of returns")
		if slot >= n {
			d.fault("slot out of range")
		}
		if d.bad != "" {
			return nil
		}
		returns = append(returns, returned{uint16(slot), uint32(times + 1)})
		next = slot + 1
	}
	return returns
}
