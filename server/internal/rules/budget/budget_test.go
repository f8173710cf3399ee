package budget_test

import (
	"math"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/rules/budget"
)

const size = 64_000

func newPool() *budget.Pool { return budget.NewPool("max-test", func() int64 { return size }) }

// fill reserves until the account refuses, and returns its use.
func fill(a *budget.Account) int64 {
	for a.Reserve(10) == nil {
	}
	used, _ := a.Usage()
	return used
}

func TestEachTenantLeavesRoomForTheNext(t *testing.T) {
	pool := newPool()
	for i, want := range []int64{48_000, 12_000, 3_000, 750, 750} {
		if got := fill(pool.Open("tenant", nil)); got != want {
			t.Errorf("tenant %d got %d bytes, want %d", i, got, want)
		}
	}
}

func TestRefusalNamesTheLimit(t *testing.T) {
	err := newPool().Open("vhost 'shop'", nil).Check(size)
	if want := "max-test of vhost 'shop' (48000 bytes) is reached"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestAccountAboveItsLimitMayShrink(t *testing.T) {
	a := newPool().Open("tenant", nil)
	a.Add(2 * size)
	if a.Check(1) == nil {
		t.Error("the account may grow")
	}
	if err := a.Reserve(-1); err != nil {
		t.Error(err)
	}
}

func TestCloseGivesEverythingBack(t *testing.T) {
	pool := newPool()
	gone := pool.Open("gone", nil)
	fill(gone)
	gone.Close()
	gone.Add(-1000) // a connection that closes after its virtual host was deleted
	if got := fill(pool.Open("next", nil)); got != 48_000 {
		t.Errorf("the next tenant got %d bytes, want 48000", got)
	}
}

func TestFixedLimitReplacesTheShare(t *testing.T) {
	for fixed, want := range map[int64]int64{0: 0, 100: 100, 2 * size: 2 * size, -1: math.MaxInt64} {
		if _, got := newPool().Open("tenant", func() (int64, bool) { return fixed, true }).Usage(); got != want {
			t.Errorf("fixed limit %d: got %d, want %d", fixed, got, want)
		}
	}
}

func TestPoolWithoutSizeRefusesNothing(t *testing.T) {
	if err := budget.NewPool("max-test", func() int64 { return 0 }).Open("tenant", nil).Reserve(1 << 50); err != nil {
		t.Error(err)
	}
}
