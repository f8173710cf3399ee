package queue

import (
	"sort"
	"unsafe"
)

// unackedList has a channel's unsettled deliveries in tag order. Old ones are packed, because a consumer without a limit may have millions.
type unackedList struct {
	old    []*packed // none of them is empty
	packed int       // deliveries in old
	recent deque

	unpacked unsettled // scratch

	// timedOut is a consumer that was cancelled for a timeout, or nil. Its deliveries up to requeuedTo have been requeued.
	timedOut   *Consumer
	requeuedTo Tag
}

// packThreshold is the number of recent deliveries at which the oldest are packed. A client that acks promptly rarely reaches it.
const packThreshold = 16 << 10

func (l *unackedList) len() int { return l.packed + l.recent.live }

func (l *unackedList) bytes() int {
	const perPacked = 12 * packedSize
	return len(l.recent.ring)*int(unsafe.Sizeof(unsettled{})) + len(l.old)*perPacked
}

// makeRoom packs old deliveries if necessary. Call it before each push.
func (l *unackedList) makeRoom() {
	if l.recent.count >= packThreshold && l.recent.live > l.recent.count/2 {
		l.pack()
	}
}

// pack packs the oldest of the recent deliveries.
func (l *unackedList) pack() {
	var places [packedSize]int
	n, upTo := 0, 0
	for ; n < packedSize; upTo++ {
		if l.recent.at(upTo).queue != nil {
			places[n] = upTo
			n++
		}
	}
	l.old = append(l.old, pack(&l.recent, places[:]))
	l.packed += n
	l.recent.live -= n
	for range upTo {
		l.recent.pop()
	}
}

// find returns the packed block that covers a tag, or nil, and the delivery's index in it, or -1.
func (l *unackedList) find(tag Tag) (*packed, int) {
	if l.packed == 0 || tag > l.old[len(l.old)-1].last() {
		return nil, 0
	}
	p := l.old[sort.Search(len(l.old), func(i int) bool { return l.old[i].last() >= tag })]
	return p, p.find(tag)
}

// first returns the oldest delivery that a consumer has not settled; false if there is none.
func (l *unackedList) first(c *Consumer) (unsettled, bool) {
	for _, p := range l.old {
		for i := p.next(0, nil); i < p.n; i = p.next(i+1, nil) {
			if p.from[p.sources.at(i)].consumer == c {
				return p.unpack(i), true
			}
		}
	}
	for i := range l.recent.len() {
		if u := l.recent.at(i); u.consumer == c {
			return *u, true
		}
	}
	return unsettled{}, false
}

// firstThat returns the oldest unsettled delivery that matches; false if there is none.
func (l *unackedList) firstThat(matches func(unsettled) bool) (unsettled, bool) {
	for _, p := range l.old {
		for i := p.next(0, nil); i < p.n; i = p.next(i+1, nil) {
			if u := p.unpack(i); matches(u) {
				return u, true
			}
		}
	}
	for i := range l.recent.len() {
		if u := l.recent.at(i); u.queue != nil && matches(*u) {
			return *u, true
		}
	}
	return unsettled{}, false
}

// has reports whether the delivery can be settled.
func (l *unackedList) has(tag Tag) bool {
	if p, i := l.find(tag); p != nil {
		return i >= 0 && !p.reserved.has(i)
	}
	return l.recent.find(tag) != nil
}

// one calls do for the unsettled delivery with the given tag and reserved state, and reports whether it exists.
func (l *unackedList) one(tag Tag, reserved bool, do func(*unsettled)) bool {
	if p, i := l.find(tag); p != nil {
		if i < 0 || p.reserved.has(i) != reserved {
			return false
		}
		l.change(p, i, do)
		if p.live == 0 {
			l.drop(sort.Search(len(l.old), func(i int) bool { return l.old[i].last() >= tag }))
		}
		return true
	}
	u := l.recent.search(tag)
	if u == nil || u.queue == nil || u.reserved != reserved {
		return false
	}
	l.changeRecent(u, do)
	return true
}

// changeRecent calls do, which may settle the delivery by setting its queue to nil.
func (l *unackedList) changeRecent(u *unsettled, do func(*unsettled)) {
	do(u)
	if u.queue == nil {
		l.recent.live--
	}
}

// change is like changeRecent for a packed delivery.
func (l *unackedList) change(p *packed, i int, do func(*unsettled)) {
	l.unpacked = p.unpack(i)
	do(&l.unpacked)
	if l.unpacked.queue == nil {
		l.packed--
	}
	p.store(i, &l.unpacked)
}

// drop removes a block whose deliveries are all settled.
func (l *unackedList) drop(i int) {
	copy(l.old[1:], l.old[:i]) // i is usually 0
	l.old[0] = nil
	if l.old = l.old[1:]; len(l.old) == 0 {
		l.old = nil
	}
}

// upTo calls do for at most limit outstanding deliveries up to a tag, oldest first. It reports whether more remain.
func (l *unackedList) upTo(tag Tag, limit int, do func(*unsettled)) (more bool) {
	for b := 0; b < len(l.old); b++ {
		p := l.old[b]
		for i := p.next(0, p.reserved); i < p.n; i = p.next(i+1, p.reserved) {
			if Tag(p.tags.at(i)) > tag {
				return false
			}
			if limit--; limit < 0 {
				return true
			}
			l.change(p, i, do)
		}
		if p.live == 0 {
			l.drop(b)
			b--
		}
	}
	for i := 0; i < l.recent.len() && l.recent.at(i).tag <= tag; i++ {
		if u := l.recent.at(i); u.outstanding() {
			if limit--; limit < 0 {
				return true
			}
			l.changeRecent(u, do)
		}
	}
	return false
}

// after calls do for at most limit outstanding deliveries after a tag. do must not settle them. It returns the last visited tag, and
// whether more remain.
func (l *unackedList) after(tag Tag, limit int, do func(*unsettled)) (last Tag, more bool) {
	for _, p := range l.old[sort.Search(len(l.old), func(i int) bool { return l.old[i].last() > tag }):] {
		for i := p.next(0, p.reserved); i < p.n; i = p.next(i+1, p.reserved) {
			at := Tag(p.tags.at(i))
			if at <= tag {
				continue
			}
			if limit--; limit < 0 {
				return tag, true
			}
			l.change(p, i, do)
			tag = at
		}
	}
	for i := 0; i < l.recent.len(); i++ {
		u := l.recent.at(i)
		if u.tag <= tag || !u.outstanding() {
			continue
		}
		if limit--; limit < 0 {
			return tag, true
		}
		do(u)
		tag = u.tag
	}
	return tag, false
}

// trim drops the settled deliveries at the front.
func (l *unackedList) trim() { l.recent.trim() }

// Pending is a delivery that can be settled.
type Pending struct {
	Tag      Tag
	Consumer *Consumer
}

// AppendPending appends the deliveries from one tag to another that can be settled, the oldest first, until dst has limit of them. It
// serves protocols that settle ranges, and ignore the tags in them that are not outstanding.
func (s *Session) AppendPending(dst []Pending, from, to Tag, limit int) []Pending {
	l := &s.unacked
	for _, p := range l.old[sort.Search(len(l.old), func(i int) bool { return l.old[i].last() >= from }):] {
		first := sort.Search(p.n, func(i int) bool { return Tag(p.tags.at(i)) >= from })
		for i := p.next(first, p.reserved); i < p.n; i = p.next(i+1, p.reserved) {
			tag := Tag(p.tags.at(i))
			if tag > to || len(dst) >= limit {
				return dst
			}
			dst = append(dst, Pending{tag, p.from[p.sources.at(i)].consumer})
		}
	}
	n := l.recent.len()
	for i := sort.Search(n, func(i int) bool { return l.recent.at(i).tag >= from }); i < n && len(dst) < limit; i++ {
		u := l.recent.at(i)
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
	s.unacked.one(tag, false, func(u *unsettled) { back = u.returned && (u.consumer == nil || u.consumer.Reading == nil) })
	return back
}
