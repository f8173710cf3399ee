package segment

import (
	"slices"
	"testing"
)

func FuzzGaps(f *testing.F) {
	f.Add(string(Gaps("").With(3, []Range{{1, 1}, {5, 900}}).With(0, []Range{{2, 4}})), byte(3))
	f.Add(string(Gaps("").With(0, []Range{{5, 9}, {7, 8}})), byte(0))
	f.Add("\x00\xff\xff\xff\xff\x0f", byte(0))
	f.Fuzz(func(t *testing.T, encoded string, level byte) {
		ranges := Gaps(encoded).Of(level)
		for i := 1; i < len(ranges); i++ {
			if ranges[i].From <= ranges[i-1].To {
				t.Fatalf("ranges overlap: %v", ranges)
			}
		}
		if again := Gaps("").With(level, ranges); !again.Valid() || !slices.Equal(again.Of(level), ranges) {
			t.Errorf("%v became %v", ranges, again.Of(level))
		}
	})
}
