package suite

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/chart"
	"github.com/millrace-mq/millrace/benchmarks/internal/ramp"
)

// LimitReport renders a search for the highest rate as text, JSON and a chart.
type LimitReport struct {
	Notes []string `json:"notes"`
	ramp.Outcome
}

// Markdown returns the report. With charts, it links to the picture that Write puts beside it.
func (r *LimitReport) Markdown(charts bool) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Highest rate with p99 latency within %v\n\n", r.Bound)
	for _, note := range r.notes() {
		fmt.Fprintf(&b, "- %s\n", note)
	}
	if charts {
		fmt.Fprintf(&b, "\n![latency against rate](%s.svg)\n", chartLatency)
	}
	b.WriteString("\n" + r.summary().text.String())
	for _, l := range r.Limits {
		if remark := cmp.Or(l.Error, l.Reason); remark != "" {
			fmt.Fprintf(&b, "\n%s: %s\n", l.Broker, strings.ReplaceAll(remark, "\n", "; "))
		}
	}
	return b.String()
}

// notes adds the method, and the checks that the workload rules out.
func (r *LimitReport) notes() []string {
	notes := append(slices.Clone(r.Notes), fmt.Sprintf("workload %s, in steps of %v; overloaded steps stop early, and are not checked for losses", r.Workload, r.StepTime))
	if r.RecordedRate > 0 {
		notes = append(notes, "the recording has "+thousands(r.RecordedRate)+" messages per second on average")
	}
	for _, l := range r.Limits {
		if i := slices.IndexFunc(l.Steps, func(s ramp.Step) bool { return s.Verdict == ramp.Held }); i >= 0 {
			return append(notes, l.Steps[i].Result.Unchecked...)
		}
	}
	return notes
}

// Summary returns the cells of the table of limits. Its first row has the headings.
func (r *LimitReport) Summary() [][]string { return r.summary().cells }

func (r *LimitReport) summary() *table {
	columns := func(cells ...string) []string {
		if r.RecordedRate == 0 {
			return slices.Delete(cells, 2, 3)
		}
		return cells
	}
	t := newTable(1, columns("broker", "messages/s", "of the recording's speed", "p99, ms", "limited by")...)
	for _, l := range r.Limits {
		rate, speed := count(l.Rate), thousands(l.Speed)+"×"
		if l.Rate == 0 {
			rate, speed = "no rate held", "–"
		} else if !l.Complete {
			rate = "at least " + rate
		}
		t.row(columns(l.Broker, rate, speed, inMilliseconds(l.P99), cmp.Or(string(l.Cause), "search not finished"))...)
	}
	return t
}

func inMilliseconds(d time.Duration) string {
	if d == 0 {
		return "–"
	}
	return thousands(d.Seconds() * 1e3)
}

func (r *LimitReport) steps() string {
	var outages strings.Builder
	t := newTable(2, "broker", "verdict", "messages/s", "published/s", "p99, ms", "generator CPUs", "broker CPUs", "faults")
	for _, l := range r.Limits {
		for _, s := range l.Steps {
			cpus := func(d time.Duration) string { return thousands(d.Seconds() / s.Result.Elapsed.Seconds()) }
			broker := "–"
			if s.Result.Broker != nil {
				broker = cpus(s.Result.Broker.CPU)
			}
			t.row(l.Broker, string(s.Verdict), count(s.Rate), thousands(s.Result.PublishRate()), inMilliseconds(s.P99), cpus(s.Result.GeneratorCPU), broker, s.Result.Trouble())
			if len(s.Result.Outages) > 0 {
				fmt.Fprintf(&outages, "\n%s at %s/s: %s\n", l.Broker, count(s.Rate), strings.Join(s.Result.Account(), "; "))
			}
		}
	}
	return "\n## Steps\n\n" + t.text.String() + outages.String()
}

// curves draws the last try of each rate.
func (r *LimitReport) curves() *chart.Curves {
	c := &chart.Curves{
		Title: "Latency against rate", Subtitle: r.Workload + "; p99 from the scheduled send time; logarithmic; hollow dots did not hold",
		Across: "messages per second", Bound: r.Bound.Seconds(), FormatX: compact, FormatY: func(s float64) string { return digits(s*1e3) + " ms" },
	}
	for _, l := range r.Limits {
		byRate := map[int]chart.Point{}
		for _, s := range l.Steps {
			if s.P99 > 0 {
				byRate[s.Rate] = chart.Point{X: float64(s.Rate), Y: s.P99.Seconds(), Hollow: s.Verdict != ramp.Held, Marked: s.Rate == l.Rate}
			}
		}
		c.Series = append(c.Series, l.Broker)
		c.Points = append(c.Points, slices.SortedFunc(maps.Values(byRate), func(a, b chart.Point) int { return cmp.Compare(a.X, b.X) }))
	}
	return c
}

// Write creates a folder with report.md, which also lists the steps, results.json and the chart.
func (r *LimitReport) Write(dir string) error {
	text, err := json.MarshalIndent(r, "", " ")
	if err := errors.Join(err, os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(filepath.Join(dir, "report.md"), []byte(r.Markdown(true)+r.steps()), 0o644),
		os.WriteFile(filepath.Join(dir, "results.json"), append(text, '\n'), 0o644),
		writeChart(dir, chartLatency, r.curves()),
	)
}
