package pins

import (
	"cmp"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// Spans is a set of records. Unlike a bitmap, it takes no more memory for a wide range than for a narrow one.
type Spans []segment.Range

// Merged sorts the ranges in place, and joins those that overlap. The other methods need that.
func (s Spans) Merged() Spans {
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

// Overlaps reports whether the set has a record of a range.
func (s Spans) Overlaps(r segment.Range) bool {
	i := sort.Search(len(s), func(i int) bool { return s[i].To >= r.From })
	return i < len(s) && s[i].From <= r.To
}

// Has reports whether the set has a record.
func (s Spans) Has(lsn segment.LSN) bool { return s.Overlaps(segment.Range{From: lsn, To: lsn}) }
