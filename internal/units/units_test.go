package units_test

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
)

func TestSpellings(t *testing.T) {
	for typed, want := range map[string]string{
		"0": "0s", "90s": "1m30s", "1h30m0s": "1h30m", "1 Week": "7d", "1.5d": "1d12h", "2 h 5 min": "2h5m", "-1d": "-1d", "010d": "10d",
		"": "", "-": "", "5": "", "1d5": "", "1y": "", "1d-1h": "", "100000d100000d": "", "99999999999w": "",
	} {
		if d, err := units.ParseDuration(typed); (err != nil) != (want == "") || err == nil && units.Duration(d) != want {
			t.Errorf("duration %q: %v, %v; want %q", typed, d, err, want)
		}
	}
	for typed, want := range map[string]string{
		"0": "0", "4096": "4KiB", "10mb": "10MB", "1.5GiB": "1536MiB", "4.1 GB": "4100MB", "2G": "2GiB", "1KB": "1000B", "010": "10B",
		"": "", "MB": "", "1.5": "", "-1": "", "1MB1": "", "1e3": "", "9999999TiB": "",
	} {
		if n, err := units.ParseSize(typed); (err != nil) != (want == "") || err == nil && units.Size(n) != want {
			t.Errorf("size %q: %v, %v; want %q", typed, n, err, want)
		}
	}
	got := []string{units.RoundSize(999_600), units.RoundDuration(51*time.Hour + time.Minute), units.Count(1, "key"), units.Count(0, "entry")}
	if want := []string{"1.0 MB", "2d3h", "1 key", "0 entries"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOutputCanBeTypedBack(t *testing.T) {
	for n := int64(0); n < math.MaxInt64/3; n += n/2 + 1 {
		d, errD := units.ParseDuration(units.Duration(time.Duration(n)))
		size, errS := units.ParseSize(units.Size(n))
		_, errRD := units.ParseDuration(units.RoundDuration(time.Duration(n)))
		_, errRS := units.ParseSize(units.RoundSize(n))
		if err := errors.Join(errD, errS, errRD, errRS); err != nil || int64(d) != n || size != n {
			t.Errorf("%d came back as %d and %d: %v", n, d, size, err)
		}
	}
}
