package trim

import (
	"math"
	"runtime/debug"
	"testing"
)

func TestSoftLimitLeavesRoomForGarbage(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct{ limit, needed, want uint64 }{
		{limit: 1000 * mib, needed: 100 * mib, want: 900 * mib},
		{limit: 1000 * mib, needed: 1600 * mib, want: 1800 * mib},
		{limit: 1, needed: 10 * mib, want: 26 * mib},
	} {
		if got := softLimit(c.limit, c.needed); got != c.want {
			t.Errorf("limit %d, %d needed: got %d, want %d", c.limit, c.needed, got, c.want)
		}
	}
}

func TestSetLimitReachesTheRuntime(t *testing.T) {
	SetLimit(10 << 30)
	if got := debug.SetMemoryLimit(-1); got != 9<<30 {
		t.Errorf("the runtime's limit is %d, want 9 GiB", got)
	}
	SetLimit(0)
	if got := debug.SetMemoryLimit(-1); got != math.MaxInt64 {
		t.Errorf("the runtime's limit is %d, want none", got)
	}
}
