package dedup

import (
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

func TestClosedGapsOutlastAConsolidation(t *testing.T) {
	const closedAt = 1000
	number := func(n int64) Key { return Key{Value: n} }
	record := func(n int64) *Record { return &Record{Rule: ByProducer, Lifetime: 60_000, Keys: []Key{number(n)}} }
	before, after := NewWindow(ByProducer, func(segment.LSN) {}, nil), NewWindow(ByProducer, func(segment.LSN) {}, nil)
	for n := range int64(MaxGaps + 10) {
		before.Add(record(2*n), segment.LSN(n+1), closedAt)
	}
	for i, n := range []int64{3, 101, 103, 105, 107} { // one in a closed gap; the others leave room for new gaps
		before.Add(record(n), segment.LSN(10_000+i), closedAt)
	}
	last, read := record(109), new(Record)
	Consolidate(before, last, closedAt)
	if err := read.Decode(last.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	after.Add(read, 20_000, closedAt)
	for n, want := range map[int64]bool{0: true, 1: false, 3: true, 5: false, 99: false, 101: true} {
		if got := (Check{Now: closedAt, HeldSince: closedAt - 1}).Duplicate(after, number(n)); got != want {
			t.Errorf("held number %d is a duplicate: %t, want %t", n, got, want)
		}
	}
	if !(Check{Now: closedAt + 2, HeldSince: closedAt + 1}).Duplicate(after, number(2)) {
		t.Error("an old number that arrived after the gaps were closed is no duplicate")
	}
}
