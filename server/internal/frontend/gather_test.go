package frontend

import "testing"

func TestAcksAreGatheredOnlyWhereThatSavesReads(t *testing.T) {
	const total = 200_000
	fast := func(want, _ int) (int, bool) { return max(want, 1), false }
	for name, c := range map[string]struct {
		slack                int
		read                 func(want, n int) (acks int, late bool)
		mostReads, mostWaits int
	}{
		"fast":           {83, fast, total / 60, total / 60},
		"small prefetch": {3, fast, total, 0},
		"slow":           {83, func(int, int) (int, bool) { return 1, true }, total, total / 500},
		"Nagle":          {10, func(_, n int) (int, bool) { return 1 + n%2*28, false }, total, 0},
		"also publishes": {83, func(_, n int) (int, bool) { return min(n%100, 1), false }, 2 * total, 0},
		"in bursts":      {83, func(want, n int) (int, bool) { return max(want*min(n%4, 1), 1), n%4 == 0 }, total / 50, total / 50},
	} {
		var run AckRun
		var reads, waits int
		for acked, want := 0, 0; acked < total; reads++ {
			acks, late := c.read(want, reads)
			if want = run.Next(acks, late, func() int { return c.slack }); want > c.slack {
				t.Fatalf("%s: waits for %d acks", name, want)
			}
			acked, waits = acked+acks, waits+min(want, 1)
		}
		if reads > c.mostReads || waits > c.mostWaits {
			t.Errorf("%s: %d reads and %d waits, want at most %d and %d", name, reads, waits, c.mostReads, c.mostWaits)
		}
	}
}
