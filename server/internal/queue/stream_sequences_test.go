package queue

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

func TestSequencesAgreeWithAMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var s, earlier Sequences
	want := map[string]Sequence{}
	for step := 1; step <= 20_000; step++ {
		one := Sequence{fmt.Sprint(random.IntN(3000)), random.Uint64(), segment.LSN((step+random.IntN(500))<<16 | step)}
		s = s.Add(one)
		if one.Record >= s.From() && one.Record > want[one.Reference].Record {
			want[one.Reference] = one
		}
		if step%3000 == 0 {
			keep := len(want) * (step / 3000 % 3) / 3
			s = s.With(s.Keeping(keep))
			maps.DeleteFunc(want, func(_ string, one Sequence) bool { return one.Record < s.From() })
			if len(want) != keep {
				t.Fatalf("kept %d publishers, want %d", len(want), keep)
			}
		}
		if step%500 != 0 {
			continue
		}
		change := SequencesFrom(s.From())
		for one := range s.Since(earlier.Version()) {
			change = change.Add(one)
		}
		for _, set := range []Sequences{s, earlier.With(change), change.With(earlier)} {
			if listed := len(slices.Collect(set.Since(0))); set.Len() != len(want) || listed != len(want) {
				t.Fatalf("step %d: %d publishers are counted and %d listed, want %d", step, set.Len(), listed, len(want))
			}
			for name, one := range want {
				if got, _ := set.root.find(name); got != one {
					t.Fatalf("step %d: got %v, want %v", step, got, one)
				}
			}
		}
		earlier = s
	}
}

func BenchmarkSequenceOfABundle(b *testing.B) {
	for _, publishers := range []int{1, 1000, 100_000} {
		b.Run(fmt.Sprint(publishers), func(b *testing.B) {
			s, names := &StreamState{}, make([]string, publishers)
			for i := range names {
				names[i] = fmt.Sprint("device-", i)
				s.Sequences = s.Sequences.Add(Sequence{Reference: names[i]})
			}
			for i := 1; b.Loop(); i++ {
				s = s.With(&StreamState{Sequences: Sequences{}.Add(Sequence{names[i%publishers], 1, segment.LSN(i)})})
			}
		})
	}
}
