package trim

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestMemoryIsReleasedOnceARushIsOver(t *testing.T) {
	const s, mib = time.Second, 1 << 20
	steady := func(seconds int, bytes uint64) []uint64 { return slices.Repeat([]uint64{bytes}, seconds) }
	for name, c := range map[string]struct {
		allocates []uint64      // in each second, with a collection behind it
		takes     time.Duration // a release
		want      []time.Duration
	}{
		"little":             {allocates: []uint64{4 * mib}},
		"one rush":           {allocates: []uint64{100 * mib}, want: []time.Duration{3 * s}},
		"long rush":          {allocates: steady(8, 2*mib), want: []time.Duration{12 * s}},
		"trickle":            {allocates: steady(100, mib/8)},
		"two rushes":         {allocates: slices.Concat(steady(1, 9*mib), steady(9, 0), steady(1, 9*mib)), want: []time.Duration{3 * s, 13 * s}},
		"after a slow one":   {allocates: slices.Concat(steady(1, 9*mib), steady(9, 0), steady(1, 9*mib)), takes: s, want: []time.Duration{3 * s, 207 * s}},
		"collections of old": {allocates: slices.Concat(steady(1, 9*mib), steady(50, 0)), want: []time.Duration{3 * s}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var total atomic.Uint64
				var released []time.Duration
				var running sync.WaitGroup
				collected, start := make(chan struct{}, 1), time.Now()
				running.Go(func() {
					run(collected, total.Load, func() {
						released = append(released, time.Since(start))
						time.Sleep(c.takes)
					})
				})
				for _, bytes := range c.allocates {
					total.Add(bytes)
					if len(collected) == 0 {
						collected <- struct{}{}
					}
					time.Sleep(s + time.Microsecond) // never at the same moment as a look
				}
				close(collected)
				running.Wait()
				if !slices.EqualFunc(released, c.want, func(got, want time.Duration) bool { return got.Truncate(s) == want }) {
					t.Errorf("released after %v, want %v", released, c.want)
				}
			})
		})
	}
}

func TestEachCollectionIsTold(t *testing.T) {
	collected := make(chan struct{}, 1)
	tellCollections(collected)
	for range 3 {
		for told, end := false, time.After(time.Minute); !told; {
			runtime.GC()
			select {
			case <-collected:
				told = true
			case <-end:
				t.Fatal("no collection is told")
			default:
			}
		}
	}
}
