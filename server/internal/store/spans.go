package store

import (
	"cmp"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// spans is a set of records. Unlike a bitmap, it takes no more memory for a wide range than for a narrow one.
type spans []segment.Range

// merged sorts the ranges in place, and joins those that overlap. The other methods need that.
func (s spans) merged() spans {
	slices.SortFunc(s, func(a, b segment.Range) int { return cmp.Compare(a.From, b.From) })
	joined := s[:0]
	for _, r := range s {
		switch n := len(joined); {
		case r.From > r.To:
		case n > 0 && r.From <= joined[n-1].To+1:
			joined[n-1].To = max(joined[n-1].To, r.To)
		default:
			joined = append(joined, r)
		}
	}
	return joined
}

func (s spans) overlaps(r segment.Range) bool {
	i := sort.Search(len(s), func(i int) bool { return s[i].To >= r.From })
	return i < len(s) && s[i].From <= r.To
}

func (s spans) has(lsn segment.LSN) bool { return s.overlaps(segment.Range{From: lsn, To: lsn}) }

// intersect returns the records that two ranges share. If there are none, ok is false.
func intersect(a, b segment.Range) (both segment.Range, ok bool) {
	both = segment.Range{From: max(a.From, b.From), To: min(a.To, b.To)}
	return both, both.From <= both.To
}
