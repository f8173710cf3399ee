package inspect

import (
	"maps"
	"slices"
	"time"
)

// widths are the automatic widths of buckets, each a multiple of the one before. After the last, the width doubles.
var widths = []time.Duration{
	time.Millisecond, 5 * time.Millisecond, 10 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second, time.Minute, 5 * time.Minute, 10 * time.Minute, 30 * time.Minute,
	time.Hour, 3 * time.Hour, 6 * time.Hour, 12 * time.Hour, 24 * time.Hour, 7 * 24 * time.Hour,
}

const (
	maxBuckets   = 1 << 16 // while counting; then they are made wider
	chartBuckets = 24      // without --bucket
)

// buckets counts messages over time. It widens its buckets to limit their number.
type buckets struct {
	width      int64 // ms
	fixedWidth bool
	counts     map[int64]*count // by time over width

	at     int64
	cached *count // of at; nil = none yet
}

func newBuckets(chosen time.Duration) buckets {
	return buckets{width: max(chosen.Milliseconds(), 1), fixedWidth: chosen > 0, counts: make(map[int64]*count)}
}

func (b *buckets) add(ms int64, bytes int) {
	if at := ms / b.width; b.cached == nil || at != b.at {
		b.at, b.cached = at, counter(b.counts, at)
	}
	b.cached.add(bytes)
	if len(b.counts) > maxBuckets {
		b.widen()
		b.cached = nil
	}
}

// widen makes the buckets as wide as the next width.
func (b *buckets) widen() {
	width := 2 * b.width
	if !b.fixedWidth {
		for _, w := range slices.Backward(widths) {
			if w.Milliseconds() > b.width {
				width = w.Milliseconds()
			}
		}
	}
	merged := make(map[int64]*count, len(b.counts)/2)
	for at, n := range b.counts {
		into := counter(merged, at*b.width/width)
		into.Messages += n.Messages
		into.Bytes += n.Bytes
	}
	b.width, b.counts = width, merged
}

// period is a bucket of a chart.
type period struct {
	from  time.Time
	width time.Duration
	count
}

// chart returns the buckets in order. It includes empty ones, except in very long gaps.
func (b *buckets) chart() (periods []period) {
	if len(b.counts) == 0 {
		return nil
	}
	numbers := func() []int64 { return slices.Sorted(maps.Keys(b.counts)) }
	sorted := numbers()
	for !b.fixedWidth && sorted[len(sorted)-1]-sorted[0] >= chartBuckets {
		b.widen()
		sorted = numbers()
	}
	add := func(at int64, n count) {
		periods = append(periods, period{time.UnixMilli(at * b.width).UTC(), time.Duration(b.width) * time.Millisecond, n})
	}
	for i, at := range sorted {
		if i > 0 && at-sorted[i-1] < maxBuckets {
			for empty := sorted[i-1] + 1; empty < at; empty++ {
				add(empty, count{})
			}
		}
		add(at, *b.counts[at])
	}
	return periods
}
