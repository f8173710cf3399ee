package scorecard

import "testing"

func TestPercentileIsTheNearestRank(t *testing.T) {
	var values []int
	for v := 100; v >= 1; v-- {
		values = append(values, v)
	}
	for _, c := range []struct {
		values        []int
		percent, want int
	}{{values, 50, 50}, {values, 95, 95}, {values, 100, 100}, {values[90:], 95, 10}, {[]int{3, 1, 2}, 50, 2}, {[]int{7}, 50, 7}} {
		if got := Percentile(c.values, c.percent); got != c.want {
			t.Errorf("p%d of %d values is %d, want %d", c.percent, len(c.values), got, c.want)
		}
	}
}
