package amqp010

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestWithinAgreesWithSingleIDs(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	nearZero := func() uint32 { return random.Uint32N(40) - 20 }
	for range 2000 {
		var s, want SequenceSet
		for range random.IntN(5) {
			first := nearZero()
			s = append(s, Range{first, first + random.Uint32N(8)})
		}
		first, count := nearZero(), random.Uint32N(30)
		for i := range count {
			if s.Contains(first + i) {
				want = want.Add(first + i)
			}
		}
		if got := s.Within(first, count); !slices.Equal(got, want) {
			t.Fatalf("%v within %d ids from %d is %v, want %v", s, count, first, got, want)
		}
	}
}

func TestHugeRangesAreNotExpanded(t *testing.T) {
	s := slices.Repeat(SequenceSet{{math.MaxUint32 - 5, math.MaxInt32 - 10}}, MaxRanges)
	if got, want := s.Within(3, math.MaxInt32), (SequenceSet{{3, math.MaxInt32 - 10}}); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
