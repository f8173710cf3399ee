package amqp010

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// expand returns the reference of each id.
func expand(runs []run) map[uint64]uint64 {
	refs := map[uint64]uint64{}
	for _, r := range runs {
		for i := range uint64(r.n) {
			refs[r.id+i] = r.ref + i
		}
	}
	return refs
}

func TestLedgerAgreesWithAMapWhileIDsWrapAround(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	g, model, ref := &sending{count: math.MaxUint32 - 2000}, map[uint64]uint64{}, uint64(0)
	for step := range 1000 {
		for range random.IntN(10) {
			g.acquired.add(run{id: g.count, ref: ref, n: 1})
			model[g.count] = ref
			g.count, ref = g.count+1+uint64(random.IntN(9)/8), ref+1+uint64(random.IntN(9)/8)
		}
		var set wire.SequenceSet
		for range random.IntN(4) {
			first := uint32(g.count) - random.Uint32N(100)
			set = append(set, wire.Range{First: first, Last: first + random.Uint32N(1<<random.IntN(8))})
		}
		want := maps.Clone(model)
		maps.DeleteFunc(want, func(id, _ uint64) bool { return !set.Contains(uint32(id)) })
		taken := g.acquired.take(nil, g.spansLocked(nil, set))
		if got := expand(taken); !maps.Equal(got, want) {
			t.Fatalf("step %d: took %v for %v, want %v", step, got, set, want)
		}
		if step%3 == 0 {
			g.acquired.insert(taken)
		} else {
			maps.DeleteFunc(model, func(id, _ uint64) bool { return set.Contains(uint32(id)) })
		}
		if !maps.Equal(expand(g.acquired), model) || !slices.IsSortedFunc(g.acquired, func(a, b run) int { return int(a.id - b.id) }) {
			t.Fatalf("step %d: the ledger is %v, want %v", step, g.acquired, model)
		}
	}
}
