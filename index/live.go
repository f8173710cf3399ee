package index

import (
	"math/bits"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// Share is how much of a queue lies in a range of the log.
type Share struct {
	Records int64
	Bytes   int64 // sum of their sizes
}

// Spread adds the queue's entries, ready or in flight, to the shares of consecutive ranges of the log. shares[i] covers
// the records above ends[i-1] (above 0 for the first) up to ends[i]. It is an estimate that reads no page: the entries
// of a chunk that reaches into several ranges count as evenly spread. Entries beyond the last range do not count.
func (q *Queue) Spread(ends []segment.LSN, shares []Share) {
	if q.live == 0 {
		return
	}
	from := 0
	for _, c := range q.chunks {
		if c.live == 0 {
			continue
		}
		first := c.lowestLive()
		from += sort.Search(len(ends)-from, func(i int) bool { return ends[from+i] >= first })
		if from == len(ends) {
			return
		}
		width, rest := float64(c.last-first)+1, Share{int64(c.live), c.liveBytes}
		for i := from; i < len(ends) && first <= c.last; i++ {
			share := rest
			if ends[i] < c.last {
				part := (float64(ends[i]-first) + 1) / width
				share = Share{int64(part * float64(c.live)), int64(part * float64(c.liveBytes))}
			}
			shares[i].Records += share.Records
			shares[i].Bytes += share.Bytes
			rest.Records -= share.Records
			rest.Bytes -= share.Bytes
			first = ends[i] + 1
		}
	}
}

// Measure is the exact form of Spread, for the entries from one LSN on; ends must not be empty. It reads the chunks that reach into
// several ranges, as LiveIn does, and returns after each of them. next is the LSN to go on from, or 0 when all entries are counted.
func (q *Queue) Measure(from segment.LSN, ends []segment.LSN, shares []Share) (next segment.LSN, err error) {
	to := ends[len(ends)-1]
	for i := q.firstReaching(from); i < len(q.chunks) && q.chunks[i].base <= to; i++ {
		c := q.chunks[i]
		if c.live == 0 || !c.loaded() && c.lowest > to {
			continue
		}
		at := sort.Search(len(ends), func(i int) bool { return ends[i] >= c.base })
		if from <= c.base && c.last <= ends[at] {
			shares[at].Records += int64(c.live)
			shares[at].Bytes += c.liveBytes
			continue
		}
		if !c.loaded() {
			if c, err = q.copied(c); err != nil {
				return 0, err
			}
		}
		for slot := c.search(from); slot < int(c.n) && c.lsn(slot) <= to; slot++ {
			for ends[at] < c.lsn(slot) {
				at++
			}
			if testBit(c.page.live, slot) {
				shares[at].Records++
				shares[at].Bytes += int64(c.page.entries[slot].size)
			}
		}
		if c.last >= to {
			break
		}
		return c.last + 1, nil
	}
	return 0, nil
}

// LiveIn appends the LSNs of live entries, ready or in flight, between from and to, both included: those of the first
// chunk that has any. Nothing is appended when there are none. A chunk that is not resident is read into a temporary
// page. So a walk through a backlog costs no memory and evicts no other chunk. An error is of this call alone.
func (q *Queue) LiveIn(dst []segment.LSN, from, to segment.LSN) ([]segment.LSN, error) {
	return q.liveIn(dst, from, to, true)
}

// PersistentIn is LiveIn without the transient entries.
func (q *Queue) PersistentIn(dst []segment.LSN, from, to segment.LSN) ([]segment.LSN, error) {
	return q.liveIn(dst, from, to, false)
}

func (q *Queue) liveIn(dst []segment.LSN, from, to segment.LSN, withTransient bool) ([]segment.LSN, error) {
	for i := q.firstReaching(from); i < len(q.chunks) && q.chunks[i].base <= to; i++ {
		c, before := q.chunks[i], len(dst)
		if c.live == 0 || !c.loaded() && c.lowest > to || !withTransient && c.transient == c.live {
			continue
		}
		if !c.loaded() {
			var err error
			if c, err = q.copied(c); err != nil {
				return dst, err
			}
		}
		begin, end := c.search(from), int(c.n)
		if to < c.last {
			end = c.search(to + 1)
		}
		for w := begin >> 6; w<<6 < end; w++ {
			rest := c.page.live[w] & rangeMask(w, begin, end)
			if !withTransient && c.page.transient != nil {
				rest &^= c.page.transient[w]
			}
			for ; rest != 0; rest &= rest - 1 {
				dst = append(dst, c.lsn(w<<6+bits.TrailingZeros64(rest)))
			}
		}
		if len(dst) > before {
			return dst, nil
		}
	}
	return dst, nil
}

// Held appends the LSNs of the entries in flight. It is false if some cannot be read.
func (q *Queue) Held(dst []segment.LSN) ([]segment.LSN, bool) {
	for _, c := range q.chunks {
		if c.ready == c.live {
			continue
		}
		if !q.touch(c) {
			return dst, false
		}
		for w, live := range c.page.live {
			for rest := live &^ c.page.ready[w]; rest != 0; rest &= rest - 1 {
				dst = append(dst, c.lsn(w<<6+bits.TrailingZeros64(rest)))
			}
		}
	}
	return dst, true
}

// Runs reports ranges of LSNs that cover the ready entries, or with inFlight all live ones, in ascending order and until report returns
// false. A range covers no other entry that was ever pushed. Up to the LSN exactTo it covers no other number at all: that is for inserted
// entries. Only chunks with gaps are read. Runs returns whether it came to the end.
func (q *Queue) Runs(inFlight bool, exactTo segment.LSN, report func(segment.Range) bool) bool {
	for _, c := range q.chunks {
		n := c.ready
		if inFlight {
			n = c.live
		}
		switch {
		case n == 0:
		case n == c.n && (c.base > exactTo || c.last-c.base == segment.LSN(n-1)):
			if !report(segment.Range{From: c.base, To: c.last}) {
				return false
			}
		case !q.touch(c) || !c.runs(inFlight, exactTo, report):
			return false
		}
	}
	return true
}

// runs is Runs for a loaded chunk that has some such entries.
func (c *chunk) runs(inFlight bool, exactTo segment.LSN, report func(segment.Range) bool) bool {
	chosen := c.page.ready
	if inFlight {
		chosen = c.page.live
	}
	var run segment.Range
	for slot := range int(c.n) {
		switch lsn := c.lsn(slot); {
		case !testBit(chosen, slot):
		case run.From != 0 && (lsn == run.To+1 || run.To > exactTo && testBit(chosen, slot-1)):
			run.To = lsn
		case run.From != 0 && !report(run):
			return false
		default:
			run = segment.Range{From: lsn, To: lsn}
		}
	}
	return report(run)
}
