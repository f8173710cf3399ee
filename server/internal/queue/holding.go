package queue

import (
	"sort"
	"unsafe"
)

// holding is the unsettled deliveries of a channel in the order of their tags. The latest are at hand, those that came
// long before them are packed: a consumer without a limit may hold millions.
type holding struct {
	old    []*packed // none of them is empty
	packed int       // deliveries in old
	recent deque

	unpacked unsettled // scratch

	// A subscription that was ended for being late, nil for none: what it held goes back to its queue. That has been done up
	// to a tag.
	late   *Consumer
	lateTo Tag
}

// packFrom is how many recent deliveries there are when the oldest of them are packed. Whoever settles what it gets
// hardly ever holds so many.
const packFrom = 16 << 10

func (h *holding) len() int { return h.packed + h.recent.live }

func (h *holding) bytes() int {
	const perPacked = 12 * packedSize
	return len(h.recent.ring)*int(unsafe.Sizeof(unsettled{})) + len(h.old)*perPacked
}

// makeRoom keeps the recent deliveries few; one more can be pushed to them then.
func (h *holding) makeRoom() {
	if h.recent.count >= packFrom && h.recent.live > h.recent.count/2 {
		h.pack()
	}
}

// pack packs the oldest of the recent deliveries.
func (h *holding) pack() {
	var places [packedSize]int
	n, upTo := 0, 0
	for ; n < packedSize; upTo++ {
		if h.recent.at(upTo).queue != nil {
			places[n] = upTo
			n++
		}
	}
	h.old = append(h.old, pack(&h.recent, places[:]))
	h.packed += n
	h.recent.live -= n
	for range upTo {
		h.recent.pop()
	}
}

// find returns the packed deliveries that have a tag, and its place in them; nil if it is not packed.
func (h *holding) find(tag Tag) (*packed, int) {
	if h.packed == 0 || tag > h.old[len(h.old)-1].last() {
		return nil, 0
	}
	p := h.old[sort.Search(len(h.old), func(i int) bool { return h.old[i].last() >= tag })]
	return p, p.find(tag)
}

// first returns the oldest delivery that a consumer has not settled; false if there is none.
func (h *holding) first(c *Consumer) (unsettled, bool) {
	for _, p := range h.old {
		for i := p.next(0, nil); i < p.n; i = p.next(i+1, nil) {
			if p.from[p.sources.at(i)].consumer == c {
				return p.unpack(i), true
			}
		}
	}
	for i := range h.recent.len() {
		if u := h.recent.at(i); u.consumer == c {
			return *u, true
		}
	}
	return unsettled{}, false
}

// has reports whether the delivery can be settled.
func (h *holding) has(tag Tag) bool {
	if p, i := h.find(tag); p != nil {
		return i >= 0 && !p.reserved.has(i)
	}
	return h.recent.find(tag) != nil
}

// one calls do for a delivery that can be settled, or one that is reserved, and reports whether there is one.
func (h *holding) one(tag Tag, reserved bool, do func(*unsettled)) bool {
	if p, i := h.find(tag); p != nil {
		if i < 0 || p.reserved.has(i) != reserved {
			return false
		}
		h.change(p, i, do)
		if p.live == 0 {
			h.drop(sort.Search(len(h.old), func(i int) bool { return h.old[i].last() >= tag }))
		}
		return true
	}
	u := h.recent.search(tag)
	if u == nil || u.queue == nil || u.reserved != reserved {
		return false
	}
	h.changeRecent(u, do)
	return true
}

// changeRecent calls do, which may settle the delivery: its queue is nil then.
func (h *holding) changeRecent(u *unsettled, do func(*unsettled)) {
	if do(u); u.queue == nil {
		h.recent.live--
	}
}

// change is changeRecent for one that is packed.
func (h *holding) change(p *packed, i int, do func(*unsettled)) {
	h.unpacked = p.unpack(i)
	if do(&h.unpacked); h.unpacked.queue == nil {
		h.packed--
	}
	p.store(i, &h.unpacked)
}

// drop forgets packed deliveries that are all settled.
func (h *holding) drop(i int) {
	copy(h.old[1:], h.old[:i]) // mostly none
	h.old[0] = nil
	if h.old = h.old[1:]; len(h.old) == 0 {
		h.old = nil
	}
}

// upTo calls do for those that can be settled up to a tag, the oldest first, and for at most so many. It reports whether
// there are more.
func (h *holding) upTo(tag Tag, most int, do func(*unsettled)) (more bool) {
	for b := 0; b < len(h.old); b++ {
		p := h.old[b]
		for i := p.next(0, p.reserved); i < p.n; i = p.next(i+1, p.reserved) {
			if Tag(p.tags.at(i)) > tag {
				return false
			}
			if most--; most < 0 {
				return true
			}
			h.change(p, i, do)
		}
		if p.live == 0 {
			h.drop(b)
			b--
		}
	}
	for i := 0; i < h.recent.len() && h.recent.at(i).tag <= tag; i++ {
		if u := h.recent.at(i); u.outstanding() {
			if most--; most < 0 {
				return true
			}
			h.changeRecent(u, do)
		}
	}
	return false
}

// behind calls do, which settles nothing, for those that can be settled behind a tag, and for at most so many. It returns the
// last one's tag, and whether there are more.
func (h *holding) behind(tag Tag, most int, do func(*unsettled)) (last Tag, more bool) {
	for _, p := range h.old[sort.Search(len(h.old), func(i int) bool { return h.old[i].last() > tag }):] {
		for i := p.next(0, p.reserved); i < p.n; i = p.next(i+1, p.reserved) {
			at := Tag(p.tags.at(i))
			if at <= tag {
				continue
			}
			if most--; most < 0 {
				return tag, true
			}
			h.change(p, i, do)
			tag = at
		}
	}
	for i := 0; i < h.recent.len(); i++ {
		u := h.recent.at(i)
		if u.tag <= tag || !u.outstanding() {
			continue
		}
		if most--; most < 0 {
			return tag, true
		}
		do(u)
		tag = u.tag
	}
	return tag, false
}

// trim lets go of what is settled.
func (h *holding) trim() { h.recent.trim() }

// Pending is a delivery that can be settled.
type Pending struct {
	Tag      Tag
	Consumer *Consumer
}

// AppendPending appends the deliveries from one tag to another that can be settled, the oldest first, until dst has most of them. It
// serves protocols that settle ranges, and ignore the tags in them that are not outstanding.
func (s *Session) AppendPending(dst []Pending, from, to Tag, most int) []Pending {
	h := &s.held
	for _, p := range h.old[sort.Search(len(h.old), func(i int) bool { return h.old[i].last() >= from }):] {
		first := sort.Search(p.n, func(i int) bool { return Tag(p.tags.at(i)) >= from })
		for i := p.next(first, p.reserved); i < p.n; i = p.next(i+1, p.reserved) {
			tag := Tag(p.tags.at(i))
			if tag > to || len(dst) >= most {
				return dst
			}
			dst = append(dst, Pending{tag, p.from[p.sources.at(i)].consumer})
		}
	}
	n := h.recent.len()
	for i := sort.Search(n, func(i int) bool { return h.recent.at(i).tag >= from }); i < n && len(dst) < most; i++ {
		u := h.recent.at(i)
		if u.tag > to {
			break
		}
		if u.outstanding() {
			dst = append(dst, Pending{u.tag, u.consumer})
		}
	}
	return dst
}

// TakenBack reports whether a delivery that can be settled has gone back to its queue, so that settling it has no effect.
func (s *Session) TakenBack(tag Tag) (back bool) {
	s.held.one(tag, false, func(u *unsettled) { back = u.returned && (u.consumer == nil || u.consumer.Reading == nil) })
	return back
}
