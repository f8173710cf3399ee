package index

import (
	"math/bits"

	"github.com/millrace-mq/millrace/segment"
)

// Seek returns the first entry from an LSN on that is in one of the given states, and its state. The state is 0 if there is none, or if
// it cannot be read: see Err. Chunks without such entries are not paged in.
func (q *Queue) Seek(from segment.LSN, in States) (e Entry, state States) {
	if from > q.last {
		return e, 0
	}
	for i := q.firstReaching(from); i < len(q.chunks); i++ {
		c := q.chunks[i]
		if !c.has(in) {
			continue
		}
		if !q.touch(c) {
			break
		}
		first := c.search(from)
		for w := first >> 6; w < len(c.page.live); w++ {
			if found := c.page.word(w, in) & rangeMask(w, first, chunkSlots); found != 0 {
				slot := w<<6 + bits.TrailingZeros64(found)
				q.read(&e, c, slot)
				return e, c.page.state(slot)
			}
		}
	}
	return e, 0
}

// Lookup returns the entry with the given LSN and its state, which is 0 if the entry is not live or cannot be read.
func (q *Queue) Lookup(lsn segment.LSN) (e Entry, state States) {
	p, ok := q.Find(lsn)
	if !ok {
		return e, 0
	}
	c, slot := q.locate(p)
	q.read(&e, c, slot)
	return e, c.page.state(slot)
}

// has reports whether the chunk has an entry in one of the states.
func (c *chunk) has(in States) bool { return c.countIn(in) > 0 }

func (c *chunk) countIn(in States) (n int) {
	waiting := 0
	if held := c.page.held(); held != nil {
		n, _ = held.count(in)
		waiting, _ = held.count(StatesAll)
	}
	if in&StateReady != 0 {
		n += int(c.ready)
	}
	if in&StateTaken != 0 {
		n += int(c.live-c.ready) - waiting
	}
	return n
}

// word returns one word of the bitmap of the entries in some states.
func (p *page) word(w int, in States) (word uint64) {
	taken := p.live[w] &^ p.ready[w]
	if held := p.held(); held != nil && taken != 0 {
		word, taken = held.word(w, in), taken&^held.word(w, StatesAll)
	}
	if in&StateReady != 0 {
		word |= p.ready[w]
	}
	if in&StateTaken != 0 {
		word |= taken
	}
	return word
}

// state returns the state of a live entry.
func (p *page) state(slot int) States {
	if testBit(p.ready, slot) {
		return StateReady
	}
	if held := p.held(); held != nil {
		for i, slots := range held.slots {
			if slots != nil && testBit(slots[:], slot) {
				return 1 << i
			}
		}
	}
	return StateTaken
}

// CountUpTo returns the number of entries up to an LSN that are in one of the given states. It pages in one chunk at most.
func (q *Queue) CountUpTo(upTo segment.LSN, in States) (n int) {
	for _, c := range q.chunks {
		switch {
		case c.base > upTo:
			return n
		case c.last <= upTo || !q.touch(c):
			n += c.countIn(in)
		default:
			end := c.slotsUpTo(upTo)
			for w := range wordsFor(end) {
				n += bits.OnesCount64(c.page.word(w, in) & rangeMask(w, 0, end))
			}
		}
	}
	return n
}
