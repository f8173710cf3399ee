package wal

import "testing"

func TestBypassRule(t *testing.T) {
	t.Parallel()
	const mib, fastDisk = 1 << 20, 1 << 30
	var r bypassRule
	var now, written int64
	bypassing := false
	for i, step := range []struct {
		seconds, rate int64
		disk          float64
		want          bool // at the end of the step
	}{
		{5, 50 * mib, fastDisk, false},
		{1, 80 * mib, fastDisk, true},
		{5, 40 * mib, fastDisk, true}, // between the two thresholds nothing changes
		{2, 20 * mib, fastDisk, false},
		{5, 40 * mib, fastDisk, false},
		{1, 100 * mib, fastDisk, true},
		{1, 100 * mib, 125 * mib, false},
		{8, 100 * mib, fastDisk, false}, // the pause after a slow disk
		{3, 100 * mib, fastDisk, true},
	} {
		for range step.seconds * 100 {
			now, written = now+10, written+step.rate/100
			if !bypassing && r.appended(now, written) && r.wanted(DirectAuto) {
				r.begin(now, written)
				bypassing = true
			} else if bypassing && now-r.since >= reviewEvery.Milliseconds() {
				bypassing = r.review(now, written, step.disk)
			}
		}
		if bypassing != step.want {
			t.Fatalf("step %d, %d MiB a second: bypassing is %v", i, step.rate/mib, bypassing)
		}
	}
}

func TestFrequentSmallAppendsBypassThePageCache(t *testing.T) {
	t.Parallel()
	var r bypassRule
	var now, written int64
	bypassing := false
	for _, step := range []struct {
		perMs int
		want  bool
	}{{5, false}, {10, true}, {5, true}, {3, false}} {
		for end := now + 3000; now < end; now++ {
			for range step.perMs {
				if written += 500; bypassing {
					r.buffered()
				} else if bypassing = r.appended(now, written); bypassing {
					r.begin(now, written)
				}
			}
			if bypassing && now-r.since >= reviewEvery.Milliseconds() {
				bypassing = r.review(now, written, slowDisk/10)
			}
		}
		if bypassing != step.want {
			t.Fatalf("%d appends in a ms: bypassing is %v", step.perMs, bypassing)
		}
	}
}
