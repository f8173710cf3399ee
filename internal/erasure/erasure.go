package erasure

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Set is the union of some erasures. It is immutable, and nil is empty.
type Set struct {
	all []segment.Erased // ascending
}

// With returns the set with more messages, which may be in any order. It only copies the others, since a log hides all that it has ever erased.
func (s *Set) With(more []segment.Erased) *Set {
	if len(more) == 0 {
		return s
	}
	more = slices.Clone(more)
	slices.SortStableFunc(more, func(a, b segment.Erased) int { return cmp.Compare(a.LSN, b.LSN) })
	all, rest := make([]segment.Erased, 0, len(s.All())+len(more)), s.All()
	for len(more) > 0 {
		one := segment.Range{From: more[0].LSN, To: more[0].LSN}
		before := sort.Search(len(rest), func(i int) bool { return rest[i].LSN >= one.From })
		old, added := (&Set{rest}).Within(one), (&Set{more}).Within(one)
		all = append(append(all, rest[:before]...), merge(slices.Concat(old, added))...)
		rest, more = rest[before+len(old):], more[len(added):]
	}
	return &Set{append(all, rest...)}
}

// merge joins the entries of one record number that mean the same record.
func merge(all []segment.Erased) []segment.Erased {
	slices.SortStableFunc(all, func(a, b segment.Erased) int { return cmp.Compare(a.Time, b.Time) })
	merged := all[:0]
	for _, e := range all {
		if n := len(merged); n > 0 && merged[n-1].IsAt(e.Time) { // an unknown time sorts first
			e.Offsets, merged = slices.Concat(merged[n-1].Offsets, e.Offsets), merged[:n-1]
		}
		e.Offsets = slices.Compact(slices.Sorted(slices.Values(e.Offsets)))
		merged = append(merged, e)
	}
	return merged
}

// Without returns the entries of the set that erase more than another set does.
func (s *Set) Without(other *Set) *Set {
	return s.Where(func(e segment.Erased) bool {
		return !slices.ContainsFunc(other.Find(e.LSN), func(o segment.Erased) bool {
			return e.IsAt(o.Time) && !slices.ContainsFunc(e.Offsets, func(offset uint64) bool { return !hasOffset(&o, offset) })
		})
	})
}

// Where returns the entries of the set that pass a test.
func (s *Set) Where(test func(segment.Erased) bool) *Set {
	var all []segment.Erased
	for _, e := range s.All() {
		if test(e) {
			all = append(all, e)
		}
	}
	if all == nil {
		return nil
	}
	return &Set{all}
}

// Timed returns the entries that may be applied to another history, in which a number alone may name another message.
func (s *Set) Timed() *Set {
	return s.Where(func(e segment.Erased) bool { return e.Time != segment.UnknownTime })
}

// HasOriginal reports whether a link names a message of the set.
func (s *Set) HasOriginal(l segment.Link) bool {
	of := s.Find(l.Original)
	return !l.InOtherGroup && len(of) > 0 && (len(of[0].Offsets) == 0 || l.InBundle && hasOffset(&of[0], l.Offset))
}

func hasOffset(e *segment.Erased, offset uint64) bool {
	_, found := slices.BinarySearch(e.Offsets, offset)
	return found || len(e.Offsets) == 0
}

// All returns the set in ascending order. The caller must not change it.
func (s *Set) All() []segment.Erased {
	if s == nil {
		return nil
	}
	return s.all
}

// Messages returns the size of the set.
func (s *Set) Messages() (n int) {
	for _, e := range s.All() {
		n += max(len(e.Offsets), 1)
	}
	return n
}

// Within returns the part of the set in a range of records.
func (s *Set) Within(r segment.Range) []segment.Erased {
	all := s.All()
	all = all[sort.Search(len(all), func(i int) bool { return all[i].LSN >= r.From }):]
	return all[:sort.Search(len(all), func(i int) bool { return all[i].LSN > r.To })]
}

// Find returns what is erased of the records with a number. Only the sets of several histories have more than one.
func (s *Set) Find(lsn segment.LSN) []segment.Erased {
	if s == nil || lsn > s.all[len(s.all)-1].LSN { // as all new messages are
		return nil
	}
	return s.Within(segment.Range{From: lsn, To: lsn})
}

// Apply returns a record without its erased messages, and whether it still had one. It does not change r.
func (s *Set) Apply(r segment.Record) (_ segment.Record, changed bool) {
	for _, e := range s.Find(r.LSN()) {
		if e.IsAt(r.Time()) {
			return apply(&e, r)
		}
	}
	return r, false
}

func apply(e *segment.Erased, r segment.Record) (_ segment.Record, changed bool) {
	p, err := r.Publish()
	switch {
	case err != nil:
		return r, false
	case e.Keep > 0:
		blank := make([]byte, len(p.Body))
		copy(blank[:min(e.Keep, len(blank))], p.Body)
		if bytes.Equal(blank, p.Body) {
			return r, false
		}
		return r.WithBody(nil, blank), true
	case len(e.Offsets) > 0:
		if without, err := bundle.Erase(r, e.Offsets); err == nil {
			return without, &without[0] != &r[0]
		}
	}
	// A record for a quorum queue or a stream is never flagged as transient, although its other queues may treat the message so. They log
	// no ack for it, so a replay that took the erased record for persistent would put it back for good.
	header, err := amqp.ParseHeader(p.Header)
	return r.Erase(err == nil && header.DeliveryMode != amqp.Persistent), true
}
