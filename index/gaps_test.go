package index

import (
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

func TestSkipAtMostIsExactInMemoryAndNeverTooFar(t *testing.T) {
	t.Parallel()
	const entries = 20_000
	for _, stride := range []segment.LSN{1, 7} {
		s := openStore(t, t.TempDir())
		q := checked(t, s.NewQueue(1))
		for i := range segment.LSN(entries) {
			q.Push(Item{LSN: (i + 1) * stride, Size: 7})
		}
		for _, pagedOut := range []bool{false, true} {
			if pagedOut {
				checkpoint(t, s, q.Last(), q)
				q.PageOut()
			}
			exact := !pagedOut || stride == 1
			for from := segment.LSN(1); from < q.Last()+3000; from += 2999 {
				for _, n := range []int{0, 1, 1000, 9000, entries} {
					want, err := q.Skip(from, uint64(n))
					if got := q.SkipAtMost(from, n); err != nil || got > want || got < min(from+segment.LSN(n), want) || exact && got != want {
						t.Fatalf("stride %d, paged out %v: skipped %d from %d to %d; Skip goes to %d (%v)", stride, pagedOut, n, from, got, want, err)
					}
				}
			}
		}
	}
}
