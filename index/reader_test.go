package index

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
)

// Readers see the entries of a plain list, wherever they begin, while the queue grows, loses its oldest, and pages chunks out.
func TestReadersSeeWhatAListHas(t *testing.T) {
	t.Parallel()
	for seed := range testsize.Pick[uint64](2, 40, 200) {
		random := rand.New(rand.NewPCG(seed, 1))
		s := openStore(t, t.TempDir())
		q := checked(t, s.NewQueue(1))
		var list []segment.LSN // from the first that is live on
		var last, mark segment.LSN
		gone := segment.LSN(0)
		type reader struct {
			Reader
			seen segment.LSN
		}
		readers := make([]reader, 5)
		for range 60 {
			switch random.IntN(5) {
			case 0, 1:
				for range random.IntN(3000) {
					last += segment.LSN(1 + random.IntN(3))
					q.Push(Item{LSN: last, Size: 7})
					list = append(list, last)
				}
			case 2:
				mark++
				checkpoint(t, s, mark, q)
			case 3:
				if len(list) > 1 {
					n := random.IntN(len(list))
					if to, ok, err := q.Prefix(int64(7 * max(n, 1))); err != nil || !ok || to != list[max(n, 1)-1] {
						t.Fatalf("seed %d: the first %d end with %d (%v, %v), want %d", seed, n, to, ok, err, list[max(n, 1)-1])
					}
					if n > 0 {
						gone = list[n-1]
						q.SettleRange(1, gone)
						list = list[n:]
					}
				}
			case 4:
				r := &readers[random.IntN(len(readers))]
				from := last + 1
				if len(list) > 0 {
					from = list[random.IntN(len(list))]
				}
				*r = reader{ReadFrom(from), from - 1}
			}
			for i := range readers {
				r := &readers[i]
				if r.Next() <= gone {
					*r = reader{ReadFrom(gone + 1), gone}
				}
				upTo := last - min(last, segment.LSN(random.IntN(20)))
				at := 0
				for at < len(list) && list[at] <= r.seen {
					at++
				}
				if n, err := q.Count(gone+1, r.seen); err != nil || n != at && r.seen >= gone {
					t.Fatalf("seed %d: %d entries up to %d (%v), want %d", seed, n, r.seen, err, at)
				}
				for range random.IntN(5000) {
					lsn, size, ok := q.Read(&r.Reader, upTo)
					if want := at < len(list) && list[at] <= upTo; ok != want || ok && (lsn != list[at] || size != 7) {
						t.Fatalf("seed %d: read %d %v, want number %d of %d up to %d", seed, lsn, ok, at, len(list), upTo)
					}
					if !ok {
						break
					}
					r.seen = lsn
					at++
				}
				want := max(last+1, gone+1)
				if at < len(list) {
					want = list[at]
				}
				if lsn, err := q.Skip(gone+1, uint64(at)); err != nil || lsn != want {
					t.Fatalf("seed %d: skipped %d entries to %d (%v), want %d", seed, at, lsn, err, want)
				}
			}
		}
	}
}
