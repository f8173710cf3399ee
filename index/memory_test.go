package index

import (
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

func TestPageOutFreesOnlyStoredEntries(t *testing.T) {
	t.Parallel()
	s := openStore(t, t.TempDir())
	q := checked(t, s.NewQueue(1))
	fill(q, 1, 100)
	full := q.Memory()
	q.PageOut()
	if full < 8*100 || q.Memory() != full {
		t.Errorf("before a checkpoint: %d bytes became %d", full, q.Memory())
	}
	checkpoint(t, s, 100, q)
	q.PageOut()
	if q.Memory() > 128 {
		t.Errorf("after a checkpoint: %d bytes", q.Memory())
	}
	fill(q, 101, 1)
	if got := lsns(q); len(got) != 101 || got[0] != 1 || got[100] != 101 {
		t.Errorf("the queue holds %v", got)
	}
}

func TestPagerBoundsThePagesOfManyQueues(t *testing.T) {
	t.Parallel()
	const entries, kept = 1000, 3
	s := openStore(t, t.TempDir())
	pager := Pager{Limit: func() int64 { return kept * 10 * entries }}
	var all []*Queue
	for id := range segment.QueueID(20) {
		base := s.NewQueue(id + 1)
		pager.Add(base)
		all = append(all, checked(t, base.NewLevel(1)))
		fill(all[id], 1, entries)
	}
	checkpoint(t, s, entries, all...)
	checkpoint(t, s, entries, all...) // pages them out
	inFlight := make([]Position, len(all))
	for want := segment.LSN(1); want <= 3; want++ {
		for i, q := range all {
			if inFlight[i] != 0 && !q.Settle(inFlight[i]) {
				t.Fatalf("queue %d has lost the entry in flight", i)
			}
			e, _ := q.Next()
			if inFlight[i] = e.Position; e.LSN != want {
				t.Fatalf("queue %d gave record %d, want %d", i, e.LSN, want)
			}
		}
	}
	resident := 0
	for _, q := range all {
		resident += pages(q)
	}
	if resident > kept {
		t.Errorf("%d pages are resident, want at most %d", resident, kept)
	}
}
