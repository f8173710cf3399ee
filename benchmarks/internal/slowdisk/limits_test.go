package slowdisk

import (
	"testing"
	"time"
)

func TestOperationsKeepToTheStricterLimit(t *testing.T) {
	for _, c := range []struct {
		name              string
		operations, bytes int
		want              time.Duration
	}{
		{"one small operation", 1, 4096, Latency},
		{"small operations", 3000, 4096, time.Second - burst + Latency},
		{"large operations", 500, 250_000, time.Second - burst + Latency},
	} {
		var s schedule
		var done time.Time
		now := time.Unix(1, 0)
		for range c.operations {
			done = s.admit(now, c.bytes)
		}
		if got := done.Sub(now).Round(10 * time.Microsecond); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
