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
				bypassing = r.review(now, written, step.disk, true)
			}
		}
		if bypassing != step.want {
			t.Fatalf("step %d, %d MiB a second: bypassing is %v", i, step.rate/mib, bypassing)
		}
	}
}

func TestAScatteredBacklogBypassesThePageCacheOfASlowDisk(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	var r bypassRule
	var now, written int64
	bypassing := false
	for _, step := range []struct {
		name                 string
		seconds, rate, jumps int64 // per second
		want                 bool
	}{
		{"a backlog in runs", 5, 40 * mib, 500, false},
		{"a pause", 5, 0, 0, false},
		{"a slow scattered one", 5, 10 * mib, 10_000, false},
		{"a fast one", 2, 40 * mib, 40_000, true},
		{"one that fills the disk", 5, 100 * mib, 100_000, true},
		{"its last segment waits", 25, 0, 0, true},
		{"it has been regrouped", 7, 0, 0, false},
	} {
		for range step.seconds * 100 {
			now, written, r.jumps = now+10, written+step.rate/100, r.jumps+step.jumps/100
			if !bypassing && r.appended(now, written) {
				r.begin(now, written)
				bypassing = true
			} else if bypassing && now-r.since >= reviewEvery.Milliseconds() {
				bypassing = r.review(now, written, 125*mib, false)
			}
		}
		if bypassing != step.want {
			t.Fatalf("%s: bypassing is %v", step.name, bypassing)
		}
	}
}

func TestFrequentSmallAppendsBypassThePageCache(t *testing.T) {
	t.Parallel()
	var r bypassRule
	var now, written int64
	bypassing := false
	for _, step := range []struct {
		perMs, syncs, size int64
		lagging, want      bool
	}{
		{5, 0, 500, false, false},
		{10, 0, 500, false, true},
		{5, 0, 500, false, true},
		{3, 0, 500, false, false},
		{10, 2, 500, false, false},
		{10, 0, 3000, false, false},
		{10, 0, 500, false, true},
		{10, 0, 500, true, false},
	} {
		for end := now + 3000; now < end; now++ {
			r.syncs.Add(step.syncs)
			for range step.perMs {
				if written += step.size; bypassing {
					r.buffered()
				} else if bypassing = r.appended(now, written); bypassing {
					r.begin(now, written)
				}
			}
			if bypassing && now-r.since >= reviewEvery.Milliseconds() {
				bypassing = r.review(now, written, slowDisk/10, step.lagging)
			}
		}
		if bypassing != step.want {
			t.Fatalf("%+v: bypassing is %v", step, bypassing)
		}
	}
}
