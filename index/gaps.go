package index

import (
	"math/bits"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// gaps are the exceptions to a queue's two limits for the redelivered flag. The ranges ascend, and a list is replaced but never changed.
type gaps struct {
	inHorizon     []segment.Range
	inRedelivered []segment.Range // inHorizon as of the last recovery that was not clean
}

func (g *gaps) encode() (encoded segment.Gaps) {
	if g == nil {
		return ""
	}
	return encoded.With(0, g.inHorizon).With(1, g.inRedelivered)
}

func decodeGaps(encoded segment.Gaps) *gaps {
	if encoded == "" {
		return nil
	}
	return &gaps{encoded.Of(0), encoded.Of(1)}
}

// contain reports whether one of some ascending ranges has all records from one to another.
func contain(ranges []segment.Range, from, to segment.LSN) bool {
	i := sort.Search(len(ranges), func(i int) bool { return ranges[i].To >= to })
	return i < len(ranges) && ranges[i].From <= from
}

// Gaps returns the ranges given to SetGaps last.
func (q *Queue) Gaps() []segment.Range {
	if q.gaps == nil {
		return nil
	}
	return q.gaps.inHorizon
}

// SetGaps exempts ascending ranges from the horizon: a recovery does not mark their entries as redelivered. The queue keeps the slice.
func (q *Queue) SetGaps(ranges []segment.Range) {
	if slices.Equal(ranges, q.Gaps()) {
		return
	}
	if q.gaps == nil {
		q.gaps = new(gaps)
	}
	q.gaps.inHorizon, q.dirty = ranges, true
}

// Undelivered visits, in order, the ranges within a span whose live entries are all ready and not redelivered, with an estimate of their
// number. It reads at most the given number of chunks from the disk, leaves out those that it cannot read, and returns the reads that are left.
func (q *Queue) Undelivered(span segment.Range, reads int, visit func(r segment.Range, entries int)) int {
	s := gapSearch{q: q, reads: reads, visit: visit}
	if q.gaps != nil {
		for _, r := range q.gaps.inRedelivered {
			s.search(max(span.From, r.From), min(span.To, r.To, q.redeliveredTo))
		}
	}
	s.search(max(span.From, q.redeliveredTo+1), span.To)
	return s.reads
}

// SkipAtMost is like [Queue.Skip] for a queue without bundles, but never reads the disk. It takes the entries of a paged-out chunk to be
// consecutive records, so it may skip fewer than n, and its result need not be an entry.
func (q *Queue) SkipAtMost(from segment.LSN, n int) segment.LSN {
	for _, c := range q.chunks[q.firstReaching(from):] {
		if c.loaded() {
			slot := c.search(from) + n
			if slot < int(c.n) {
				return c.lsn(slot)
			}
			n = slot - int(c.n)
			continue
		}
		first := max(from, c.base)
		most := min(int(c.n), int(c.last-first+1))
		if n < most {
			return first + segment.LSN(n)
		}
		n -= most
	}
	return max(q.last+1, from)
}

// gapSearch is the state of [Queue.Undelivered].
type gapSearch struct {
	q     *Queue
	reads int
	visit func(segment.Range, int)

	run     segment.Range
	entries int // in run; 0 if no run has begun
}

func (s *gapSearch) search(from, to segment.LSN) {
	q := s.q
	for i := q.firstReaching(from); from <= to && i < len(q.chunks) && q.chunks[i].base <= to; i++ {
		c := q.chunks[i]
		s.searchChunk(c, max(from, c.base), min(to, c.last))
	}
	s.endRun()
}

func (s *gapSearch) searchChunk(c *chunk, from, to segment.LSN) {
	unflagged := c.page == nil && !c.hasBitmaps || c.page != nil && c.page.redelivered == nil
	undelivered := unflagged && c.ready == c.live || contain(s.q.Gaps(), from, to)
	switch {
	case c.live == 0:
	case undelivered && (!c.loaded() || from == c.base && to == c.last):
		s.extend(from, to, min(int(c.live), int(to-from+1)))
	case c.ready == 0 || !c.loaded() && s.reads == 0:
		s.endRun()
	default:
		if !c.loaded() {
			s.reads--
		}
		if loaded, err := s.q.aside(c); err == nil {
			s.searchSlots(loaded, loaded.search(from), loaded.search(to+1))
		} else {
			s.endRun()
		}
	}
}

func (s *gapSearch) searchSlots(c *chunk, begin, end int) {
	for w := begin >> 6; w<<6 < end; w++ {
		for rest := c.page.live[w]; rest != 0; rest &= rest - 1 {
			switch slot := w<<6 + bits.TrailingZeros64(rest); {
			case slot < begin || slot >= end:
			case testBit(c.page.ready, slot) && !testBit(c.page.redelivered, slot):
				s.extend(c.lsn(slot), c.lsn(slot), 1)
			default:
				s.endRun()
			}
		}
	}
}

func (s *gapSearch) extend(from, to segment.LSN, entries int) {
	if s.entries == 0 {
		s.run.From = from
	}
	s.run.To, s.entries = to, s.entries+entries
}

func (s *gapSearch) endRun() {
	if s.entries > 0 {
		s.visit(s.run, s.entries)
		s.entries = 0
	}
}
