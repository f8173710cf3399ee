package store

import (
	"fmt"
	"testing"
	"time"
)

func TestPressureRisesAsTheDiskFills(t *testing.T) {
	for _, c := range []struct {
		size, room, retain int64
		want               string
	}{
		{5000, 5000, 0, "[25]"},
		{10, 200, 0, "[25]"},
		{5000, 1 << 62, 0, "[25]"},
		{5000, 5000, 3000, "[25 50]"},
		{8100, 1900, 0, "[25 50 60]"},
		{9100, 900, 0, "[25 50 60 70 80]"},
		{10, 15, 0, "[25 50 60 70 80 90 96]"}, // no room for two segments
	} {
		if got := fmt.Sprint(pressureOf(diskSpace{c.size, c.room, 10}, c.retain)); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestSurveysVisitNoMoreFilesPerSecondInALongerLog(t *testing.T) {
	for _, p := range []pressure{{maxLivePercent}, pressureOf(diskSpace{1, 0, 1}, 0)} {
		rate := func(files int) float64 { return float64(files) / restAfter(files, p).Seconds() }
		if rate(100_000) > rate(10_000) || restAfter(100_000, p) > 30*time.Second {
			t.Errorf("pressure %v: %.0f files a second, then %.0f", p, rate(10_000), rate(100_000))
		}
	}
}

func TestPublishersWithoutRoomAreSlowerThanCompaction(t *testing.T) {
	var f freeing
	for _, perSecond := range []int64{500 << 20, 2 << 20, 200 << 10, 6 << 20} {
		for range 100 {
			f.end(0, 100, perSecond/10)
		}
		if got := f.publishRate(0); got >= perSecond || got < min(perSecond/3, maxRateWithoutRoom) {
			t.Errorf("compaction frees %d bytes per second, and publishers get %d", perSecond, got)
		}
	}
}
