package monitor

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// told words what a range shows of one number: seconds before now, and the number.
func told(now int64, all []Moment) string {
	text := ""
	for _, m := range all {
		text += fmt.Sprintf("%d:%d ", (now-m.At)/1000, m.Numbers[0])
	}
	return text
}

func TestNumbersOverATime(t *testing.T) {
	const start = 1_000_000_000
	minute := Range{time.Minute, 10 * time.Second}
	var h history
	for _, step := range []struct {
		name  string
		at    int64 // s
		n     int64
		over  Range
		shown string
	}{
		{"the first request", 0, 10, minute, "0:10 "},
		{"too soon to be kept", 2, 12, minute, "2:10 "},
		{"in between", 20, 50, minute, "0:50 10:30 20:10 "},
		{"steadily since the last request", 60, 90, minute, "0:90 10:80 20:70 30:60 40:50 50:30 60:10 "},
		{"only the range", 100, 90, minute, "0:90 10:90 20:90 30:90 40:90 50:80 60:70 "},
		{"another thing of the name", 110, 5, minute, "0:5 "},
		{"between multiples of five seconds", 123, 31, minute, "3:25 13:5 "},
	} {
		now := start + step.at*1000
		got := told(now, h.look(now, Numbers{Of: "x", Now: []int64{step.n}}, step.over))
		if got != step.shown {
			t.Errorf("%s: %s, want %s", step.name, got, step.shown)
		}
	}
	if got := told(start, h.look(start, Numbers{Of: "another", Now: []int64{1}}, minute)); got != "0:1 " {
		t.Error("of another thing:", got)
	}
}

// Who looks every five seconds for two days can look back a day, for no more memory than RabbitMQ's policy of retention takes.
func TestLittleIsKeptOfWhatIsLongAgo(t *testing.T) {
	var h history
	day := Range{24 * time.Hour, 30 * time.Minute}
	most := 0
	var shown []Moment
	const end = 2 * 86_400_000
	for now := int64(5000); now <= end; now += 5000 {
		shown = h.look(now, Numbers{Of: "x", Now: []int64{now / 1000}}, day)
		most = max(most, len(h.series["x"].past))
	}
	if len(shown) != 49 || slices.ContainsFunc(shown, func(m Moment) bool { return m.Numbers[0] != m.At/1000 }) {
		t.Errorf("%d moments: %s", len(shown), told(end, shown))
	}
	if most > 300 {
		t.Errorf("%d moments were kept", most)
	}
}

func TestHistoriesAreBounded(t *testing.T) {
	var h history
	ask := func(now int64, of string) int {
		return len(h.look(now, Numbers{Of: of, Now: []int64{1}}, Range{time.Minute, 5 * time.Second}))
	}
	for _, now := range []int64{100_000, 105_000} {
		for i := range 10 * mostSeries {
			ask(now, fmt.Sprint(i))
		}
	}
	if len(h.series) != mostSeries {
		t.Errorf("%d things are remembered", len(h.series))
	}
	if first, last := ask(110_000, "0"), ask(110_000, fmt.Sprint(10*mostSeries-1)); first != 3 || last != 1 {
		t.Errorf("%d moments of the first, %d of one too many", first, last)
	}
	ask(105_000+forgottenAfter+1, "new") // nobody asks for the others any more
	if len(h.series) > 2 {
		t.Errorf("%d things are remembered after a minute", len(h.series))
	}
}
