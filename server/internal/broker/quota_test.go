package broker

import (
	"math"
	"testing"
	"time"
)

func TestRateLimitSavesUpASecondAndLetsDebtsBePaidOff(t *testing.T) {
	t.Parallel()
	const start = time.Hour
	newLimit := func(rate int64) *rateLimit {
		l := &rateLimit{rate: rate}
		l.paid.Store(math.MinInt64 / 2)
		return l
	}
	type step struct {
		at   time.Duration
		n    int64
		want time.Duration
	}
	for name, c := range map[string]struct {
		rate  int64
		steps []step
	}{
		"a second's worth costs nothing":   {100, []step{{0, 100, 0}, {0, 1, 10 * time.Millisecond}}},
		"more is waited for":               {100, []step{{0, 300, 2 * time.Second}, {time.Second, 0, time.Second}, {2 * time.Second, 0, 0}}},
		"no more than a second is saved":   {100, []step{{0, 100, 0}, {time.Hour, 200, time.Second}}},
		"one that keeps to it never waits": {2, []step{{0, 1, -500 * time.Millisecond}, {500 * time.Millisecond, 1, -500 * time.Millisecond}}},
		"debts add up":                     {1, []step{{0, 3, 2 * time.Second}, {0, 3, 5 * time.Second}}},
		"no debt lasts longer than a day":  {1, []step{{0, math.MaxInt64, rateDebt - time.Second}, {0, math.MaxInt64, rateDebt}}},
		"0 allows nothing":                 {0, []step{{0, 1, forever}, {24 * time.Hour, 0, forever}}},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLimit(c.rate)
			for i, s := range c.steps {
				if got := l.take(s.n, start+s.at); got != s.want {
					t.Errorf("step %d: wait %v, want %v", i+1, got, s.want)
				}
			}
		})
	}
}
