package index

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Entries can be inserted before others. Slots are written once, so a chunk that gets some is replaced by new ones. These have the
// highest numbers wherever they stand, and entries in flight have two positions from then on.

// inserted is the state of a queue whose chunks may not be in the order of their numbers.
type inserted struct {
	moved map[Position]segment.LSN // entries that were in flight when their chunk was replaced
}

// Prepare reads the chunks that an Insert of these entries will replace. They stay in memory until a checkpoint has stored them
// again, so the Insert cannot fail before that. It reports whether they could be read.
func (q *Queue) Prepare(entries []Entry) bool {
	for len(entries) > 0 {
		i, n, within := q.placeOf(entries)
		if entries = entries[n:]; !within {
			continue
		}
		if !q.touch(q.chunks[i]) {
			return false
		}
		q.chunks[i].savedN, q.dirty = 0, true
	}
	return true
}

// Insert adds entries as Push does, each at the place of its LSN. They must ascend; their positions are ignored. An entry that is live
// already stays as it is, which makes a replay idempotent. Positions of entries in flight stay valid. A failed read shows in Err.
func (q *Queue) Insert(entries []Entry) {
	q.discardReadySummary()
	if len(entries) == 0 {
		return
	}
	q.dropEmptyOpen()
	q.open, q.dirty, q.last = nil, true, max(q.last, entries[len(entries)-1].LSN)
	if q.inserted == nil {
		q.inserted = &inserted{}
	}
	defer q.rewind()
	for len(entries) > 0 {
		i, n, within := q.placeOf(entries)
		w := chunkWriter{queue: q, left: n}
		behind := i
		if !within {
			w.addReady(entries[:n])
		} else if behind++; !w.merge(q.chunks[i], entries[:n]) {
			return
		}
		q.chunks = slices.Replace(q.chunks, i, behind, w.chunks...)
		for _, c := range w.chunks {
			q.resident = append(q.resident, c)
			q.count(c, 1)
		}
		entries = entries[n:]
	}
}

// placeOf finds where the first n entries belong: within chunk i, or before it.
func (q *Queue) placeOf(entries []Entry) (i, n int, within bool) {
	if i = q.firstReaching(entries[0].LSN); i == len(q.chunks) {
		return i, len(entries), false
	}
	end := q.chunks[i].base - 1
	if within = entries[0].LSN > end; within {
		end = q.chunks[i].last
	}
	for n < len(entries) && entries[n].LSN <= end {
		n++
	}
	return i, n, within
}

// chunkWriter makes sealed chunks of ascending entries.
type chunkWriter struct {
	queue  *Queue
	chunks []*chunk
	left   int // entries that may still come
}

// merge adds the live entries of a chunk, which it forgets, and others between them. It returns false if the chunk cannot be read.
func (w *chunkWriter) merge(c *chunk, others []Entry) bool {
	q := w.queue
	if !q.touch(c) {
		return false
	}
	w.left += int(c.live)
	for slot := range int(c.n) {
		if !testBit(c.page.live, slot) {
			continue
		}
		var e Entry
		q.read(&e, c, slot)
		for ; len(others) > 0 && others[0].LSN <= e.LSN; others = others[1:] {
			if others[0].LSN < e.LSN {
				w.addReady(others[:1])
			}
		}
		state := c.page.state(slot)
		w.add(&e, state)
		if more := c.page.more(slot); more > 0 {
			to := w.chunks[len(w.chunks)-1]
			to.page.setMore(int(to.n)-1, more)
			to.bundled += int32(more)
		}
		if state != StateTaken {
			continue
		}
		if q.inserted.moved == nil {
			q.inserted.moved = make(map[Position]segment.LSN)
		}
		q.inserted.moved[e.Position] = e.LSN
	}
	w.addReady(others)
	q.forget(c)
	return true
}

func (w *chunkWriter) addReady(entries []Entry) {
	for i := range entries {
		w.add(&entries[i], cmp.Or(stateOf(entries[i].Wait), StateReady))
	}
}

func (w *chunkWriter) add(e *Entry, state States) {
	c := w.chunkFor(e.LSN)
	p, slot := c.page, int(c.n)
	w.left--
	p.entries[slot] = entry{delta: uint32(e.LSN - c.base), size: e.Size}
	setBit(&p.live, p.live, slot)
	c.n, c.live, c.liveBytes, c.last = c.n+1, c.live+1, c.liveBytes+int64(e.Size), e.LSN
	if state == StateReady {
		setBit(&p.ready, p.live, slot)
		c.ready, c.readyBytes = c.ready+1, c.readyBytes+int64(e.Size)
	}
	if e.Redelivered {
		setBit(&p.redelivered, p.live, slot)
	}
	if e.Transient {
		setBit(&p.transient, p.live, slot)
		c.transient++
	}
	if e.Returns != 0 {
		p.countReturn(slot, func(uint32) uint32 { return e.Returns })
	}
	if e.Deadline != 0 {
		w.queue.setDeadline(c, slot, e.Deadline)
	}
	if e.Wait != 0 {
		w.queue.setWait(c, slot, e.Wait)
	}
	if state == StateDue {
		w.queue.setState(c, slot, e.Size, state)
	} else if state&StatesWaiting != 0 {
		w.queue.hold(c, slot)
	}
}

// chunkFor returns a chunk with a free slot that can hold lsn.
func (w *chunkWriter) chunkFor(lsn segment.LSN) *chunk {
	if n := len(w.chunks); n > 0 {
		if c := w.chunks[n-1]; int(c.n) < len(c.page.entries) && lsn-c.base <= math.MaxUint32 {
			return c
		}
	}
	c := newChunk(w.queue.next, lsn, newPage(min(w.left, chunkSlots)))
	w.queue.next++
	w.chunks = append(w.chunks, &c)
	return &c
}

// movedTo returns the LSN of an entry whose chunk was replaced while it was in flight at a position.
func (q *Queue) movedTo(p Position) (lsn segment.LSN, ok bool) {
	if q.inserted != nil {
		lsn, ok = q.inserted.moved[p]
	}
	return lsn, ok
}

// forgetInserts drops the state of an Insert once it is no longer needed.
func (q *Queue) forgetInserts() {
	if q.inserted == nil {
		return
	}
	head, _ := q.Head()
	maps.DeleteFunc(q.inserted.moved, func(_ Position, lsn segment.LSN) bool { return lsn < head || q.InFlight() == 0 })
	if len(q.inserted.moved) == 0 && q.numbersAscend() {
		q.inserted = nil
	}
}

func (q *Queue) numbersAscend() bool {
	return slices.IsSortedFunc(q.chunks, func(a, b *chunk) int { return cmp.Compare(a.number, b.number) })
}
