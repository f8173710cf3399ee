package index

import (
	"math/bits"

	"github.com/millrace-mq/millrace/segment"
)

// Items returns the live entries between from and to, both included, as they were pushed.
func (q *Queue) Items(from, to segment.LSN) ([]Item, error) {
	var items []Item
	for i := q.firstReaching(from); i < len(q.chunks) && q.chunks[i].base <= to; i++ {
		c := q.chunks[i]
		if c.live == 0 {
			continue
		}
		if !q.touch(c) {
			return nil, q.Err()
		}
		for w, rest := range c.page.live {
			for ; rest != 0; rest &= rest - 1 {
				var e Entry
				q.read(&e, c, w<<6+bits.TrailingZeros64(rest))
				if from <= e.LSN && e.LSN <= to {
					more := c.page.more(int(e.Position & chunkMask))
					items = append(items, Item{LSN: e.LSN, Deadline: e.Deadline, Wait: e.Wait, Size: e.Size, Transient: e.Transient, more: more})
				}
			}
		}
	}
	return items, nil
}

// Postponed is how many settlements and requeues wait until the queue can read its entries.
func (q *Queue) Postponed() int {
	if q.readFailure == nil {
		return 0
	}
	return len(q.readFailure.postponed)
}

// Restore restores entries that the view has lost. items are the entries that a replay of the log has found, in order. The caller took
// the value of postponed before the replay, and the log then had all settlements of the queue. Restore returns false if more were
// postponed since: then the log has to be replayed once more.
//
// Positions of entries in flight stay valid. Entries that are ready may have been delivered before. The caller restores counts of returns: see MergeReturns.
func (q *Queue) Restore(l LostEntries, items []Item, postponed int) bool {
	i := q.indexOf(l.chunk)
	if i == len(q.chunks) || q.chunks[i].number != l.chunk || q.chunks[i].loaded() {
		return true // the chunk is settled, or restored already
	}
	c := q.chunks[i]
	if len(items) > chunkSlots {
		return false // more than the chunk ever had: the replay has found entries that were settled
	}
	if c.page == nil {
		q.rebuildChunk(c, items)
		return true
	}
	slots, ok := q.slotsOf(c, items)
	if !ok || q.Postponed() != postponed {
		return false
	}
	q.restoreEntries(c, items, slots)
	return true
}

// rebuildChunk makes the page of a chunk without entries in flight.
func (q *Queue) rebuildChunk(c *chunk, items []Item) {
	if len(items) == 0 {
		q.drop(c)
		return
	}
	q.count(c, -1)
	p := newPage(len(items))
	c.base, c.last, c.n = items[0].LSN, items[len(items)-1].LSN, uint16(len(items))
	c.live, c.ready, c.transient = c.n, c.n, 0
	slots := make([]int, len(items))
	for slot, it := range items {
		slots[slot] = slot
		p.live[slot>>6] |= 1 << (slot & 63)
		p.ready[slot>>6] |= 1 << (slot & 63)
		if it.Redelivered || it.LSN <= q.horizon {
			setBit(&p.redelivered, p.live, slot)
		}
		if it.Transient {
			setBit(&p.transient, p.live, slot)
			c.transient++
		}
	}
	c.page = p
	q.resident = append(q.resident, c)
	if q.cursor == c {
		q.cursorWord = 0
	}
	q.write(c, items, slots)
}

// restoreEntries restores the entries of a chunk whose bitmaps are in memory.
func (q *Queue) restoreEntries(c *chunk, items []Item, slots []int) {
	q.count(c, -1)
	c.page.entries = make([]entry, c.n)
	q.write(c, items, slots)
}

// slotsOf finds the slots that items belong to. Normally there is an item for each live slot, without those whose settlement is postponed.
// If the log does not have the settlements, there is an item for every slot.
func (q *Queue) slotsOf(c *chunk, items []Item) (slots []int, ok bool) {
	live := append([]uint64(nil), c.page.live...)
	if q.readFailure != nil {
		for _, p := range q.readFailure.postponed {
			if slot := int(p.position & chunkMask); uint64(p.position)>>chunkShift == c.number && !p.requeue {
				live[slot>>6] &^= 1 << (slot & 63)
			}
		}
	}
	if countBits(live) != len(items) {
		if len(items) != int(c.n) {
			return nil, false
		}
		for slot := range items {
			slots = append(slots, slot)
		}
		return slots, true
	}
	for w, rest := range live {
		for ; rest != 0; rest &= rest - 1 {
			slots = append(slots, w<<6+bits.TrailingZeros64(rest))
		}
	}
	return slots, true
}

// write puts items into the slots of an empty page, and updates the chunk's sums. Settled slots in between get LSNs in between.
func (q *Queue) write(c *chunk, items []Item, slots []int) {
	p, next := c.page, 0
	lsn := c.base
	for slot := range int(c.n) {
		if next < len(slots) && slots[next] == slot {
			lsn = items[next].LSN
			p.entries[slot].size = items[next].Size
			if at := items[next].Deadline; at != 0 {
				rare := p.makeOptional()
				if rare.deadlines == nil {
					rare.deadlines = make([]int64, len(p.entries))
				}
				rare.deadlines[slot] = at
			}
			if w := items[next].Wait; w != 0 {
				q.setWait(c, slot, w)
			}
			if more := items[next].more; more > 0 {
				p.setMore(slot, more)
			}
			next++
		} else if slot == int(c.n)-1 {
			lsn = c.last
		}
		p.entries[slot].delta = uint32(lsn - c.base)
		lsn++
	}
	c.liveBytes, c.readyBytes = p.bytes(), p.sizes(p.ready)
	c.bundled = int32(p.bundledIn(0, int(c.n)))
	c.tightenDeadlines()
	c.savedN, c.bitsDirty = 0, true
	q.clock++
	c.touched = q.clock
	q.count(c, 1)
	q.dirty = true
	q.noteDeadline(c, 0, c.due)
}

// count adds a chunk to the queue's sums, or subtracts it.
func (q *Queue) count(c *chunk, sign int) {
	q.live += sign * int(c.live)
	q.bundled += sign * int(c.bundled)
	q.ready += sign * int(c.ready)
	q.liveBytes += int64(sign) * c.liveBytes
	q.readyBytes += int64(sign) * c.readyBytes
}
