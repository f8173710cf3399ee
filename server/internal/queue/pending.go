package queue

import "sort"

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
		for i := p.held.next(first, p.n); i < p.n; i = p.held.next(i+1, p.n) {
			tag := Tag(p.tags.at(i))
			if tag > to || len(dst) >= most {
				return dst
			}
			if !p.reserved.has(i) {
				dst = append(dst, Pending{tag, p.from[p.sources.at(i)].consumer})
			}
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
