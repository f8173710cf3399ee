package state

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

// Holds may keep too much, but never too little, and they survive their encoding.
func TestHoldsCoverWhatWasRemovedAboveTheFloor(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	var h History
	removedBy := make(map[segment.LSN]segment.LSN)
	for lsn := segment.LSN(1000); lsn < 3000; lsn++ {
		from := 1 + segment.LSN(random.Uint64N(uint64(lsn-10)))
		span := segment.Range{From: from, To: from + segment.LSN(random.Uint64N(5))}
		if lsn%50 == 0 {
			h.Raise(Floor{Record: lsn - 200, Released: []segment.Range{span}})
			for at := span.From; at <= span.To; at++ {
				delete(removedBy, at)
			}
			if span.To < h.Floor && h.Covers(span) {
				t.Fatalf("%v is still covered after its release", span)
			}
		} else {
			h.hold(Hold{Range: span, By: lsn})
			for at := span.From; at <= span.To; at++ {
				removedBy[at] = lsn
			}
			if !h.CoversAll(span) || len(h.Holds) > maxHolds {
				t.Fatalf("%v added: %v", span, h.Holds)
			}
		}
		if lsn%25 != 0 {
			continue
		}
		for at, by := range removedBy {
			if by >= h.Floor && !h.Covers(segment.Range{From: at, To: at}) {
				t.Fatalf("record %d, removed by %d, is not covered by %+v", at, by, h)
			}
		}
		var decoded History
		table, _, err := DecodeRecord(h.appendTo(nil))
		if err != nil || decoded.apply(table) != nil || !reflect.DeepEqual(decoded, h) {
			t.Fatalf("%+v is decoded as %+v: %v", h, decoded, err)
		}
	}
	h.Raise(Floor{Record: 3000})
	if h.Covers(segment.Range{From: 1, To: 2999}) || !h.Covers(segment.Range{From: 3000, To: 3000}) {
		t.Errorf("the floor has passed all removals, but holds are left: %v", h.Holds)
	}
}

func FuzzHistoryFloor(f *testing.F) {
	f.Add((&Floor{Record: 9, Released: []segment.Range{{From: 2, To: 3}}}).appendTo(nil))
	f.Add((&History{Floor: 9, Holds: []Hold{{segment.Range{From: 2, To: 3}, 10}}}).appendTo(nil))
	f.Fuzz(func(t *testing.T, payload []byte) {
		h := History{Holds: []Hold{{segment.Range{From: 1, To: 8}, 20}}}
		if table, _, err := DecodeRecord(payload); err != nil || h.apply(table) != nil {
			return
		}
		var again History
		if table, _, err := DecodeRecord(h.appendTo(nil)); err != nil || again.apply(table) != nil || !slices.Equal(again.Holds, h.Holds) {
			t.Errorf("%+v is decoded as %+v: %v", h, again, err)
		}
	})
}
