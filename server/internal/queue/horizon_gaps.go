package queue

import (
	"cmp"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// Priorities, selectors and groups deliver newer messages before older ones, so the horizon may pass a whole backlog. Its record then lists
// gaps: ranges of a lane in which the queue has only undelivered messages. Recovery does not flag those. A gap may span messages that have
// left, because the journal writer logs their settlements before the horizon.
//
// A message in a gap is like one beyond the horizon: its delivery waits until a record without that gap is safe. To make that rare, gaps keep
// the lane's lead away from recent deliveries, and that distance doubles with each wait in an interval.

const (
	maxGaps   = 512 // of a lane; the longest are kept
	maxWanted = 16
	shortGap  = 32 // messages; a busy queue logs only longer gaps
	// A search for gaps reads this many chunks from the disk. The next search goes further.
	busyGapReads, idleGapReads = 4, 256
	// Only so many searches of a busy lane read the disk in one interval. A selector with few matches needs a search for nearly each delivery.
	maxReadingSearches = 8
)

// passing is what the horizon knows about a lane whose messages may be passed over.
type passing struct {
	former     []segment.Range // the gaps in the log, until the record with the present ones is safe
	entries    int             // in the present gaps, when they were found
	wanted     []segment.LSN   // messages that have waited for a record in this interval
	recent     [32]segment.LSN // the last deliveries, a ring
	next       uint8           // in recent
	sent, pace uint32          // as in Horizon
	waits      uint8           // for a gap to shrink, in this interval
	searches   uint8           // that could read the disk, in this interval
	blocked    bool            // a delivery waits for a gap to shrink
}

func (p *passing) delivered(lsn segment.LSN) {
	p.recent[int(p.next)%len(p.recent)] = lsn
	p.next++
	p.sent++
}

func (p *passing) want(lsn segment.LSN) {
	if !slices.Contains(p.wanted, lsn) {
		p.wanted = append(p.wanted[max(len(p.wanted)+1-maxWanted, 0):], lsn)
	}
}

// takeReads returns how many chunks the next search of a busy lane may read.
func (p *passing) takeReads() int {
	if p.searches == maxReadingSearches {
		return 0
	}
	p.searches++
	return busyGapReads
}

// places returns the messages after which deliveries are likely to go on, in ascending order.
func (p *passing) places(busy bool) []segment.LSN {
	places := slices.Clone(p.wanted)
	for i := 1; busy && i <= min(int(p.sent)+int(p.pace), len(p.recent)); i++ {
		places = append(places, p.recent[int(p.next-uint8(i))%len(p.recent)])
	}
	slices.Sort(places)
	return places
}

func inRanges(ranges []segment.Range, lsn segment.LSN) bool {
	i := sort.Search(len(ranges), func(i int) bool { return ranges[i].To >= lsn })
	return i < len(ranges) && ranges[i].From <= lsn
}

// passingOf returns nil for a lane that has always delivered in order.
func (h *Horizon) passingOf(l *lane) *passing {
	if q := h.q; l.passing == nil && (q.lanes.more != nil || q.line != nil || q.rules.Groups) {
		l.passing = new(passing)
	}
	return l.passing
}

// expectPassing is called for a queue's first selector, whose consumer may be gone before the horizon next moves.
func (h *Horizon) expectPassing() {
	if h.q.Durable {
		h.passingOf(&h.q.lanes.base)
	}
}

// setGaps gives a lane gaps that the log has.
func (l *lane) setGaps(gaps []segment.Range) {
	l.SetGaps(gaps)
	if len(gaps) > 0 && l.passing == nil {
		l.passing = new(passing)
	}
}

// Gaps returns the gaps that belong to the result of Next.
func (h *Horizon) Gaps() (gaps segment.Gaps) {
	for l := range h.q.lanes.each {
		gaps = gaps.With(l.Level(), l.Gaps())
	}
	return gaps
}

// moveGaps chooses the gaps of all lanes, and reports whether they have changed. moved says that a record is due anyway, and reviewed that an
// interval has ended.
func (h *Horizon) moveGaps(moved, reviewed bool) (changed bool) {
	waiting := h.holdsBack()
	h.blocked, h.slack = false, false
	for l := range h.q.lanes.each {
		p := h.passingOf(l)
		if p == nil {
			continue
		}
		if reviewed {
			p.pace, p.waits, p.searches = take(&p.sent), p.waits/2, 0
			if !waiting {
				p.wanted = nil
			}
		}
		blocked := take(&p.blocked)
		if blocked {
			p.waits = min(p.waits+1, 20)
		}
		lead := min(h.lead(), leadAt(max(p.pace, p.sent)))
		gaps, entries := h.findGaps(l, lead)
		if slices.Equal(gaps, l.Gaps()) {
			continue
		}
		// Steady consumers cause few records.
		if moved || blocked || max(entries-p.entries, p.entries-entries) >= h.lead()/2 || lead == 0 && entries > 2*p.entries {
			p.former, p.entries, changed = l.Gaps(), entries, true
			l.SetGaps(gaps)
		} else {
			h.slack = true
		}
	}
	return changed
}

// findGaps returns the gaps that a lane should have, and about how many messages are in them.
func (h *Horizon) findGaps(l *lane, lead int) (gaps []segment.Range, entries int) {
	p, q := l.passing, h.q
	if q.agenda.DiskIsLow && h.stored == openHorizon {
		return nil, 0
	}
	reach, reads := lead, idleGapReads
	if len(p.wanted) > 0 {
		reach = min(max(h.lead(), h.room(), 1)<<(max(p.waits, 1)-1), maxLead)
	}
	if h.lead() > 0 || reach > 0 {
		reads, h.slack = p.takeReads(), true
	}
	var found []gap
	from := segment.LSN(1)
	searchTo := func(to segment.LSN) {
		reads = l.Undelivered(segment.Range{From: from, To: min(to, h.stored)}, reads, func(r segment.Range, n int) {
			if n > max(lead, min(h.lead(), shortGap)) { // a shorter gap is not worth a wait
				found = append(found, gap{r, n})
			}
		})
	}
	for _, place := range p.places(lead > 0) {
		searchTo(place - 1)
		from = max(from, l.SkipAtMost(place, reach), place+1)
	}
	searchTo(l.Last())
	return longest(found)
}

type gap struct {
	segment.Range
	entries int
}

// longest returns up to maxGaps of some gaps, in their order, and the number of their messages.
func longest(found []gap) (gaps []segment.Range, entries int) {
	if len(found) > maxGaps {
		slices.SortFunc(found, func(a, b gap) int { return cmp.Or(b.entries-a.entries, cmp.Compare(a.From, b.From)) })
		found = found[:maxGaps]
		slices.SortFunc(found, func(a, b gap) int { return cmp.Compare(a.From, b.From) })
	}
	for _, g := range found {
		gaps, entries = append(gaps, g.Range), entries+g.entries
	}
	return gaps, entries
}

// dropFormerGaps is called when the present gaps are safe in the log. It reports whether that may allow a delivery.
func (h *Horizon) dropFormerGaps() (dropped bool) {
	for l := range h.q.lanes.each {
		if p := l.passing; p != nil && p.former != nil {
			p.former, p.blocked, dropped = nil, false, true
		}
	}
	h.blocked = h.blocked && !dropped
	return dropped
}
