package queue

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace-mq/millrace/index"
)

func TestEntryListRoundTrips(t *testing.T) {
	type death struct {
		kind entryKind
		at   index.Position
	}
	random := rand.New(rand.NewPCG(1, 2))
	takers := []*ConsumerRef{nil, {}, {}}
	var list entryList
	var simple []death
	next := index.Position(5)
	kind := entryKind{}
	for step := range 200_000 {
		if random.IntN(50) == 0 {
			kind = entryKind{takers[random.IntN(len(takers))], byte(random.IntN(3)), Cause(random.IntN(4))}
		}
		grows := step/20_000%2 == 0
		if len(simple) == 0 || random.IntN(3) > 0 == grows {
			switch random.IntN(20) {
			case 0:
				next = index.Position(random.Uint64N(1 << 50))
			case 1, 2, 3:
				next += index.Position(random.IntN(9))
			}
			list.add(kind, next)
			simple = append(simple, death{kind, next})
			next++
			continue
		}
		gotKind, at := list.front()
		if want := simple[0]; gotKind != want.kind || at != want.at {
			t.Fatalf("step %d: %v at %d, want %v at %d", step, gotKind, at, want.kind, want.at)
		}
		list.drop()
		if simple = simple[1:]; list.count != len(simple) {
			t.Fatalf("step %d: %d messages, want %d", step, list.count, len(simple))
		}
	}
}

func TestEntryListNeedsFewBytesPerEntry(t *testing.T) {
	for name, step := range map[string]index.Position{"neighbours": 1, "every third": 3} {
		var list entryList
		const n = 1 << 20
		for i := range index.Position(n) {
			list.add(entryKind{cause: CauseExpired}, i*step)
		}
		if most := 3 * n * int(min(step-1, 1)); len(list.encoded) > most {
			t.Errorf("%s: %d bytes for %d messages", name, len(list.encoded), n)
		}
	}
}
