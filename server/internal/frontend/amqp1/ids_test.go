package amqp1

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A map is the model. The ids begin just before they wrap.
func TestIDsFindTheTagsOfARange(t *testing.T) { // A1-TYPE-39, A1-OUT-31
	r := rand.New(rand.NewPCG(1, 2))
	m := ids{count: math.MaxUint32 - 500}
	unsettled := map[uint32]queue.Tag{}
	holds := func(p span) bool {
		return slices.ContainsFunc(tagsOf(unsettled), func(tag queue.Tag) bool { return tag >= p.first && tag <= p.last })
	}
	var tag queue.Tag
	for range 2000 {
		switch r.IntN(8) {
		case 0: // a delivery is skipped
			tag++
		case 1: // a message without a tag
			m.assign(0)
		default:
			tag++
			if unsettled[m.next()] = tag; m.assign(tag) {
				m.prune(func(p span) bool { return !holds(p) })
			}
		}
		first := m.next() - uint32(r.IntN(30))
		last := first + uint32(r.IntN(10))
		var got, want []queue.Tag
		for _, p := range m.appendSpans(nil, first, last) {
			for _, held := range tagsOf(unsettled) {
				if held >= p.first && held <= p.last {
					got = append(got, held)
				}
			}
		}
		for id := first; id != last+1; id++ {
			if held, ok := unsettled[id]; ok {
				if back, sent := m.idOf(held); !sent || back != id {
					t.Fatalf("tag %d has the id %d, want %d", held, back, id)
				}
				want = append(want, held)
				delete(unsettled, id)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("ids %d to %d have the tags %v, want %v", first, last, got, want)
		}
	}
	if len(m.spans) > 200 {
		t.Errorf("%d spans are kept for %d deliveries", len(m.spans), len(unsettled))
	}
}

func tagsOf(unsettled map[uint32]queue.Tag) []queue.Tag { return slices.Sorted(maps.Values(unsettled)) }
