package erasure

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Set is the union of some erasures. It is immutable, and nil is empty.
type Set struct {
	// A log hides all that it has ever erased. So a few additions are kept apart, and each of them does not copy all the others.
	bulk, recent entries
}

// maxRecent is the most entries that a set keeps apart.
const maxRecent = 256

// entries is in ascending order.
type entries []segment.Erased

// With returns the set with more messages, which may be in any order.
func (s *Set) With(more []segment.Erased) *Set {
	if len(more) == 0 {
		return s
	}
	more = slices.Clone(more)
	slices.SortStableFunc(more, func(a, b segment.Erased) int { return cmp.Compare(a.LSN, b.LSN) })
	if s == nil || len(s.bulk) <= maxRecent || len(s.recent)+len(more) > maxRecent {
		return &Set{bulk: entries(s.All()).with(more)}
	}
	return &Set{s.bulk, s.recent.with(more)}
}

func (es entries) with(more entries) entries {
	all, rest := make(entries, 0, len(es)+len(more)), es
	for len(more) > 0 {
		one := segment.Range{From: more[0].LSN, To: more[0].LSN}
		before := sort.Search(len(rest), func(i int) bool { return rest[i].LSN >= one.From })
		old, added := rest.within(one), more.within(one)
		all = append(append(all, rest[:before]...), merge(slices.Concat(old, added))...)
		rest, more = rest[before+len(old):], more[len(added):]
	}
	return append(all, rest...)
}

func (es entries) within(r segment.Range) entries {
	if len(es) == 0 || r.From > es[len(es)-1].LSN { // as all new messages are
		return nil
	}
	es = es[sort.Search(len(es), func(i int) bool { return es[i].LSN >= r.From }):]
	return es[:sort.Search(len(es), func(i int) bool { return es[i].LSN > r.To })]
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
	return &Set{bulk: all}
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
func (s *Set) All() []segment.Erased { return s.Within(segment.Range{To: math.MaxUint64}) }

// Messages returns the size of the set.
func (s *Set) Messages() (n int) {
	for _, e := range s.All() {
		n += max(len(e.Offsets), 1)
	}
	return n
}

// Within returns the part of the set in a range of records. The caller must not change it.
func (s *Set) Within(r segment.Range) []segment.Erased {
	if s == nil {
		return nil
	}
	bulk, recent := s.bulk.within(r), s.recent.within(r)
	switch {
	case len(recent) == 0:
		return bulk
	case len(bulk) == 0:
		return recent
	}
	return bulk.with(recent)
}

// Find returns what is erased of the records with a number. Only the sets of several histories have more than one.
func (s *Set) Find(lsn segment.LSN) []segment.Erased {
	return s.Within(segment.Range{From: lsn, To: lsn})
}

// Apply returns a record without its erased messages, and whether it still had one. It does not change r.
func (s *Set) Apply(r segment.Record) (_ segment.Record, changed bool) {
	if s == nil {
		return r, false
	}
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
