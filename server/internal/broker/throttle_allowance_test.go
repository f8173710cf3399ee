package broker

import (
	"testing"
	"time"
)

// The disk of this model takes a fixed time for a sync, and more for each unit of the allowance.
func TestHeavyPublishersGetWhatLatencyAllows(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		sync, perUnit, cpu time.Duration
		least, most        int64
	}{
		"fast disk":     {sync: time.Millisecond, least: maxAllowance, most: maxAllowance},
		"limited disk":  {sync: time.Millisecond, perUnit: (confirmGoal - time.Millisecond) / 20, least: 14, most: 23},
		"slow syncs":    {sync: 20 * time.Millisecond, perUnit: 2 * time.Millisecond, least: 8, most: 14},
		"short of CPUs": {sync: time.Millisecond, cpu: 2 * cpuGoal, least: 1, most: 1},
	} {
		var a allowance
		now := time.Hour
		batch := func() {
			a.startProbe(1, now)
			now += c.sync + time.Duration(a.scale(int64(c.perUnit)))
			a.endProbe(now)
		}
		for range 100 { // the light publisher alone
			batch()
		}
		for start := now; now-start < 10*time.Second; batch() {
			a.review(now)
			a.held.Store(true)
			a.waitedForCPU(c.cpu)
			if got := a.scale(1); now-start > time.Second && (got < c.least || got > c.most) {
				t.Fatalf("%s: %d times the lowest rate after %v, want %d to %d", name, got, now-start, c.least, c.most)
			}
		}
		a.review(now + allowanceGap)
		if a.scale(1) != 1 {
			t.Errorf("%s: the next heavy publisher starts at %d times the lowest rate", name, a.scale(1))
		}
	}
}

func TestAllowanceDoesNotRiseWhileABatchIsStuck(t *testing.T) {
	t.Parallel()
	var a allowance
	a.startProbe(1, time.Hour)
	for now := time.Hour; now < time.Hour+time.Second; now += allowanceWindow {
		a.held.Store(true)
		a.review(now)
	}
	if got := a.scale(1); got != 1 {
		t.Errorf("%d times the lowest rate", got)
	}
}
