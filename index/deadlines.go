package index

import (
	"math/bits"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// expiry is the state of deadlines in a queue that has had any.
//
// Invariants: no ready entry has a deadline below due, and none before searchedTo has one
// that is not after at.
type expiry struct {
	due        int64       // noDeadline = no ready entry has one
	searchedTo segment.LSN // where the last call of Due ended
	at         int64       // its now
}

// NextDeadline returns a time before which Due has nothing: the least deadline of the ready entries. It may be too
// early, if the entry with that deadline is gone, but never too late. If Due is called at that time, it finds an entry
// or corrects the time. Entries in flight do not count until they return.
func (q *Queue) NextDeadline() (int64, bool) {
	if q.expiry == nil || q.ready == 0 || q.expiry.due == noDeadline {
		return 0, false
	}
	return q.expiry.due, true
}

// Due takes the lowest ready entry whose deadline is not after now, wherever it
// stands: it is in flight from now on, as if Next had taken it. It pages in only
// chunks that hold such an entry. A call goes on where the last one ended if it has
// the same now, so that is how to take all that is due.
func (q *Queue) Due(now int64) (e Entry, ok bool) {
	now = min(now, noDeadline-1)
	x := q.expiry
	if x == nil || q.ready == 0 || x.due > now {
		return e, false
	}
	if now != x.at {
		x.searchedTo, x.at = 0, now
	}
	for i := q.firstReaching(x.searchedTo); i < len(q.chunks); i++ {
		c := q.chunks[i]
		if c.ready == 0 || c.due > now {
			continue
		}
		if !q.touch(c) {
			return e, false
		}
		if slot, ok := c.dueFrom(x.searchedTo, now); ok {
			x.searchedTo = c.lsn(slot)
			q.take(&e, c, slot)
			return e, true
		}
		c.tightenDeadlines()
	}
	// Nothing is due. A chunk may still have a lower bound from entries that are settled
	// or in flight, so the bounds are corrected without paging the chunk in.
	x.due = noDeadline
	for _, c := range q.chunks {
		c.due = max(c.due, now+1)
		if c.ready > 0 {
			x.due = min(x.due, c.due)
		}
	}
	return e, false
}

// dueFrom returns the first ready slot of a loaded chunk whose deadline is not after
// now, and whose LSN is not before from.
func (c *chunk) dueFrom(from segment.LSN, now int64) (int, bool) {
	deadlines := c.page.deadlines()
	if deadlines == nil {
		return 0, false
	}
	first := c.search(from)
	for w := first >> 6; w < len(c.page.ready); w++ {
		rest := c.page.ready[w] & rangeMask(w, first, chunkSlots)
		for ; rest != 0; rest &= rest - 1 {
			slot := w<<6 + bits.TrailingZeros64(rest)
			if at := deadlines[slot]; at != 0 && at <= now {
				return slot, true
			}
		}
	}
	return 0, false
}

// setDeadline gives a slot that is being pushed its deadline.
func (q *Queue) setDeadline(c *chunk, slot int, deadline int64) {
	if deadline < 0 || deadline == noDeadline {
		deadline = 0
	}
	rare := c.page.makeOptional()
	if rare.deadlines == nil {
		if deadline == 0 {
			return
		}
		rare.deadlines = make([]int64, len(c.page.entries))
	}
	rare.deadlines[slot] = deadline
	if deadline != 0 {
		c.leastDeadline = min(c.leastDeadline, deadline)
		q.noteDeadline(c, slot, deadline)
	}
}

// extendDeadline gives a slot of a loaded chunk a later deadline, or none with 0, if it has one. The caller must mark the slot as changed.
func (q *Queue) extendDeadline(c *chunk, slot int, deadline int64) {
	if deadlines := c.page.deadlines(); deadlines == nil || deadlines[slot] == 0 {
		return
	}
	optional := c.page.optional
	if c.generation != never && c.generation > q.store.committed.Load() { // a checkpoint may be reading them
		optional.deadlines = slices.Clone(optional.deadlines)
	}
	optional.deadlines[slot] = deadline
}

// noteDeadline updates the bounds for a slot that became ready; 0 and noDeadline are none.
func (q *Queue) noteDeadline(c *chunk, slot int, deadline int64) {
	if deadline == 0 || deadline == noDeadline {
		return
	}
	if q.expiry == nil {
		q.expiry = &expiry{due: noDeadline}
	}
	c.due = min(c.due, deadline)
	q.expiry.due = min(q.expiry.due, deadline)
	q.expiry.searchedTo = min(q.expiry.searchedTo, c.base+segment.LSN(slot)) // the slot's LSN is no lower
}

// tightenDeadlines makes the least deadlines of a loaded chunk exact. They are lower bounds
// otherwise: to keep them exact would cost a search whenever an entry leaves.
func (c *chunk) tightenDeadlines() {
	c.leastDeadline = c.page.least(c.page.live)
	c.due = c.leastDeadline
	if c.ready < c.live {
		c.due = c.page.least(c.page.ready)
	}
}

// least returns the least deadline of the chosen slots, or noDeadline.
func (p *page) least(chosen []uint64) int64 {
	deadlines, least := p.deadlines(), int64(noDeadline)
	if deadlines == nil {
		return least
	}
	for w, rest := range chosen {
		for ; rest != 0; rest &= rest - 1 {
			if at := deadlines[w<<6+bits.TrailingZeros64(rest)]; at != 0 {
				least = min(least, at)
			}
		}
	}
	return least
}
