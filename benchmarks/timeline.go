package benchmarks

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/chart"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// leastTail is how long a run must go on after its schedule for that to be shown.
const leastTail = 500 * time.Millisecond

func shownStages(r *load.Result) []load.StageResult {
	if n := len(r.Schedule); n > 1 && r.Schedule[n-1].Length < leastTail && !r.Interrupted {
		return r.Schedule[:n-1]
	}
	return r.Schedule
}

// writeSchedule writes a row for each phase of a schedule.
func writeSchedule(out io.Writer, r *load.Result) {
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(t, "phase\tlength\ttarget/s\tpublished/s\tdelivered/s\tconfirm p99\tend to end p99\tpeak backlog\tcaught up\t\n")
	p99 := func(l *load.Latency) string {
		if l == nil {
			return "-"
		}
		return short(l.P99).String()
	}
	for _, s := range shownStages(r) {
		fmt.Fprintf(t, "  %s\t%v\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t\n", terminal.Safe(s.Name), tenths(s.Length), rate(float64(s.Rate)),
			rate(perSecond(s.Published, s.Length)), rate(perSecond(s.Delivered, s.Length)), p99(s.Confirm), p99(s.EndToEnd), rate(float64(s.PeakBacklog)), catchUp(&s))
	}
	_ = t.Flush() // the command reports a failed write to its output
}

func tenths(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }

func catchUp(s *load.StageResult) string {
	switch {
	case s.Behind:
		return "never"
	case s.CatchUp == 0:
		return "-"
	}
	return tenths(s.CatchUp).String() + " later"
}

// timelineChart draws the rates and the backlog of a result that has a timeline.
func timelineChart(r *load.Result) *chart.Timeline {
	c := &chart.Timeline{
		Title: r.Title(), Subtitle: "peak backlog: " + orZero(rate(float64(r.PeakBacklog))), Format: func(v float64) string { return orZero(rate(v)) },
		Panels: []chart.Panel{
			{Title: "messages per second", Series: []string{"published", "delivered"}, Values: make([][]float64, 2)},
			{Title: "backlog", Series: []string{"backlog"}, Values: make([][]float64, 1)},
		},
	}
	before := load.Sample{}
	for _, s := range r.Timeline {
		if span := s.At - before.At; span >= leastTail/5 { // a shorter one would show a batch as a peak
			rates, backlog := c.Panels[0].Values, c.Panels[1].Values
			rates[0] = append(rates[0], perSecond(s.Published-before.Published, span))
			rates[1] = append(rates[1], perSecond(s.Delivered-before.Delivered, span))
			backlog[0], c.Seconds, before = append(backlog[0], float64(s.Backlog)), append(c.Seconds, s.At.Seconds()), s
		}
	}
	for _, s := range shownStages(r) {
		c.Bands = append(c.Bands, chart.Band{From: s.At.Seconds(), To: (s.At + s.Length).Seconds(), Name: s.Name})
		if s.CatchUp > 0 && !s.Behind {
			c.Subtitle += fmt.Sprintf("; caught up %v after phase %s", tenths(s.CatchUp), s.Name)
		}
	}
	return c
}

func orZero(rate string) string {
	if rate == "-" {
		return "0"
	}
	return rate
}
