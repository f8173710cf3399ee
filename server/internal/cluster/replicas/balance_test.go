package replicas

import (
	"testing"
	"time"
)

func TestBalancingWaitsForTheEndOfARollingRestart(t *testing.T) {
	var s stability
	now := time.Now()
	for i, step := range []struct {
		b, c   int64
		lasts  time.Duration
		stable bool
	}{
		{1, 1, time.Minute, true},
		{2, 1, 50 * time.Second, false},
		{2, -1, 5 * time.Minute, false},
		{2, 2, 50 * time.Second, false},
		{2, 2, 10 * time.Second, true},
		{-1, 2, 10 * time.Minute, true}, // a node that stays away
	} {
		s.observe(map[string]int64{"b": step.b, "c": step.c}, now)
		if now = now.Add(step.lasts); s.isStable(time.Minute, now) != step.stable {
			t.Errorf("step %d: want %+v", i, step)
		}
	}
}

func TestBalancingBacksOffFromALeaderThatKeepsFailing(t *testing.T) {
	var b backoff
	now := time.Now()
	failAfter := func(led, wait time.Duration) {
		t.Helper()
		b.observe("a", "a", time.Minute, now)
		now = now.Add(led)
		for _, leader := range []string{"", "b", "c"} {
			b.observe("a", leader, time.Minute, now)
		}
		if b.allows(wait-time.Second, time.Minute) || !b.allows(wait, time.Minute) {
			t.Errorf("the wait is %d minutes, want %v", b.factor, wait)
		}
	}
	for _, minutes := range []int{1, 2, 4, 8, 16, 32, 32} {
		failAfter(time.Minute, time.Duration(minutes)*time.Minute)
	}
	failAfter(time.Hour, time.Minute)
}
