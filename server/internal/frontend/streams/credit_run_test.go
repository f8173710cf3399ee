package streams

import "testing"

func TestCreditsAreGatheredOnlyWhileTheClientHasWork(t *testing.T) {
	const total = 10_000
	for name, c := range map[string]struct {
		window, perFrame     int64
		inFlight             int // the most credits that arrive before the broker answers
		mostReads, mostWaits int
	}{
		"replay":               {10, 1, 10, total/5 + 1, total},
		"keeps up":             {0, 1, 10, total, 0},
		"small window":         {4, 1, 4, total, 0},
		"returns them in bulk": {10, 5, 2, total, 0},
		"withholds its credit": {10, 1, 1, total, total / 200},
	} {
		var run creditRun
		var reads, waits int
		for frames, want := 0, 0; frames < total; reads++ {
			for range min(max(want, 1), c.inFlight) {
				run.add(c.perFrame, c.window)
				frames++
			}
			if want = run.next(); int64(want) > c.window/2 {
				t.Fatalf("%s: waits for %d of %d credits", name, want, c.window)
			}
			waits += min(want, 1)
		}
		if reads > c.mostReads || waits > c.mostWaits {
			t.Errorf("%s: %d reads and %d waits, want at most %d and %d", name, reads, waits, c.mostReads, c.mostWaits)
		}
	}
}
