package broker

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/wal"
)

// TestADrainFindsTheRateThatDelaysNobody plays machines on which a drain causes delays from some rate on.
func TestADrainFindsTheRateThatDelaysNobody(t *testing.T) {
	t.Parallel()
	const lowest, windows = 64 << 20, 600
	const usualSync, slowSync = 9, 11 // buckets: up to 0.5 ms, and above 1 ms
	for _, c := range []struct {
		name        string
		cpus, disk  float64 // delays begin above these multiples of the lowest rate
		can         float64 // what the drain reaches when it is not held
		least, most float64 // of the mean rate
	}{
		{"few CPUs", 4, 100, 100, 2.5, 4},
		{"slow disk", 100, 8, 100, 5, 8},
		{"nothing is short", 100, 100, 20, 19, 20},
		{"always short", 0, 0, 100, 1, 1},
	} {
		var d drainRate
		var syncs wal.Distribution
		syncs.Counts[usualSync] = 1000
		sum, delays := 0.0, 0
		for n := range windows {
			allowed := float64(d.rate(time.Duration(n)*drainWindow, lowest, func() wal.Distribution { return syncs })) / lowest
			rate, rest, late := min(allowed, c.can), time.Duration(0), time.Duration(0)
			if allowed < c.can {
				rest = time.Millisecond
			}
			if syncs.Counts[usualSync] += 40; rate > c.disk {
				syncs.Counts[slowSync]++
			}
			if rate > c.cpus {
				late = 2 * lateWake
			}
			if rate > max(min(c.cpus, c.disk), 1) {
				delays++
			}
			d.rested(rest, rest+late)
			sum += rate
		}
		if mean := sum / windows; mean < c.least || mean > c.most || delays > windows/10 {
			t.Errorf("%s: %.1f times the lowest rate, want %v to %v; %d windows of %d had delays", c.name, mean, c.least, c.most, delays, windows)
		}
		if rate := d.rate(windows*drainWindow+drainGap, lowest, func() wal.Distribution { return syncs }); rate != lowest {
			t.Errorf("%s: a later drain begins at %d bytes a second", c.name, rate)
		}
	}
}
