package index

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Woken is an entry whose wait has ended.
type Woken struct {
	LSN      segment.LSN
	Position Position
	Wait     segment.Wait

	chunk *chunk
	size  uint32
}

func (w Woken) compare(other Woken) int {
	if at, others := w.Wait.Until(), other.Wait.Until(); at != others {
		return cmp.Compare(at, others)
	}
	return cmp.Compare(w.LSN, other.LSN)
}

// wakeSearch looks for the waits that end first. However many have ended, it keeps fewer than three times wakeAtOnce.
type wakeSearch struct {
	now     int64
	chunks  []wakingChunk // still to be searched, the earliest last
	visited []wakingChunk
	found   []Woken
	// cutoff is set once there are more than the search returns. Waits that end later are left to the next search.
	cutoff int64
}

// wakingChunk is a chunk with the time at which its first wait ends.
type wakingChunk struct {
	*chunk
	wake int64
}

const (
	wakeAtOnce = 8192 // entries
	wakeChunks = 32   // chunks that one call of Wake searches
)

// NextWake returns a time before which no wait ends. It may be too early, and Wake then corrects it.
func (q *Queue) NextWake() (at int64, ok bool) {
	if q.waits == nil || q.readFailure != nil {
		return 0, false
	}
	if s := q.waits.search; s != nil {
		return s.now, true
	}
	n, _ := q.waits.count(statesTimed)
	return q.waits.wake, n > 0
}

// Wake puts the entries whose waits ended first into StateDue, and returns them in that order. It does a bounded amount of work, and
// may return nothing although waits have ended. The caller repeats it while NextWake is not after now.
func (q *Queue) Wake(now int64) []Woken {
	if at, ok := q.NextWake(); !ok || at > now {
		return nil
	}
	if q.waits.search == nil {
		q.waits.search, q.waits.wokenAt = q.beginWake(now), now
	}
	s := q.waits.search
	if !q.continueWake(s) {
		return nil
	}
	q.waits.search = nil
	s.trim()
	woken := slices.DeleteFunc(s.found, func(w Woken) bool { return !q.wakeOne(&w) })
	for _, c := range s.visited {
		if held := c.page.held(); held != nil && s.cutoff != noDeadline {
			held.wake = min(held.wake, max(c.wake, s.cutoff))
			clear(held.wakes[:])
		}
	}
	q.waits.wake = noDeadline
	for _, c := range q.chunks {
		q.waits.wake = min(q.waits.wake, c.wakeTime())
	}
	return woken
}

// wakeTime returns a time before which no wait of the chunk ends, or noDeadline.
func (c *chunk) wakeTime() int64 {
	if held := c.page.held(); held != nil {
		if n, _ := held.count(statesTimed); n > 0 {
			return held.wake
		}
	}
	return noDeadline
}

func (q *Queue) beginWake(now int64) *wakeSearch {
	s := &wakeSearch{now: now, cutoff: noDeadline}
	for _, c := range slices.Backward(q.chunks) {
		if at := c.wakeTime(); at <= now {
			s.chunks = append(s.chunks, wakingChunk{c, at})
		}
	}
	slices.SortStableFunc(s.chunks, func(a, b wakingChunk) int { return cmp.Compare(b.wake, a.wake) })
	return s
}

// continueWake searches some more chunks, and reports whether the search is done.
func (q *Queue) continueWake(s *wakeSearch) (done bool) {
	for n := 0; n < wakeChunks && len(s.chunks) > 0; n++ {
		c := s.chunks[len(s.chunks)-1]
		s.chunks = s.chunks[:len(s.chunks)-1]
		if c.page.held() == nil { // its entries are gone, or Insert has replaced it
			continue
		}
		if s.isFullBefore(c) || !q.touch(c.chunk) {
			return true
		}
		s.look(c.chunk)
		s.visited = append(s.visited, c)
	}
	return len(s.chunks) == 0
}

// isFullBefore reports whether the search has found enough entries that precede all of this chunk and of the remaining ones.
func (s *wakeSearch) isFullBefore(c wakingChunk) bool {
	return c.wake > s.cutoff || c.wake == s.cutoff && c.base > s.found[wakeAtOnce-1].LSN
}

// look collects the ended waits of a loaded chunk. It raises the chunk's time as if all of them were returned.
func (s *wakeSearch) look(c *chunk) {
	held := c.page.held()
	held.wake = noDeadline
	for w := range c.page.live {
		if held.wakes[w] <= s.now {
			held.wakes[w] = s.lookAtWord(c, w, held.word(w, statesTimed))
		}
		held.wake = min(held.wake, held.wakes[w])
	}
	if len(s.found) >= 2*wakeAtOnce {
		s.trim()
	}
}

// lookAtWord collects the ended waits among some slots of one word, and returns when the first of the others ends.
func (s *wakeSearch) lookAtWord(c *chunk, w int, slots uint64) int64 {
	next, waits := int64(noDeadline), c.page.waits()
	for ; slots != 0; slots &= slots - 1 {
		slot := w<<6 + bits.TrailingZeros64(slots)
		switch until := waits[slot].Until(); {
		case until > s.now:
			next = min(next, until)
		case until <= s.cutoff:
			s.found = append(s.found, Woken{c.lsn(slot), c.position(slot), waits[slot], c, c.page.entries[slot].size})
		}
	}
	return next
}

// trim sorts the found entries and keeps the first wakeAtOnce.
func (s *wakeSearch) trim() {
	slices.SortFunc(s.found, Woken.compare)
	if len(s.found) > wakeAtOnce {
		s.found = s.found[:wakeAtOnce]
		s.cutoff = s.found[wakeAtOnce-1].Wait.Until()
	}
}

// wakeOne reports false if the entry has stopped waiting since it was found.
func (q *Queue) wakeOne(w *Woken) bool {
	held, slot := w.chunk.page.held(), int(w.Position&chunkMask)
	if held == nil || w.chunk.position(slot) != w.Position || held.word(slot>>6, stateOf(w.Wait))&(1<<(slot&63)) == 0 {
		return false
	}
	if w.chunk.loaded() && w.chunk.page.wait(slot) != w.Wait { // it waits again, and the chunk's time says so
		return false
	}
	q.setState(w.chunk, slot, w.size, StateDue)
	return true
}
