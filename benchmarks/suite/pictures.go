package suite

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/benchmarks/chart"
)

// The charts of workloads side by side; the others are named after their axis.
const (
	chartRate    = "rate"
	chartCost    = "cpu"
	chartLatency = "latency"
)

// picture is a chart that can be written.
type picture interface {
	Write(w io.Writer, format chart.Format) error
}

func chartName(axis string) string {
	return "by-" + strings.ToLower(strings.ReplaceAll(axis, " ", "-"))
}

// charts are all that there is something to draw for, by name.
func (r *Report) charts() map[string]picture {
	all := map[string]picture{}
	add := func(name string, b better, d *chart.Dots) {
		if len(d.Rows) == 0 {
			return
		}
		d.Series, d.Subtitle = r.Brokers, d.Subtitle+r.spreadNote()
		if len(r.Brokers) == 2 {
			d.Remarks = ratioNames(r.Brokers, b)[0]
		}
		if slices.ContainsFunc(d.Rows, func(row chart.Row) bool { return slices.Contains(row.Values, math.Inf(1)) }) {
			d.Subtitle += "; no dot: rate not reached"
		}
		all[name] = d
	}
	plain := r.rowsOn("")
	add(chartRate, more, &chart.Dots{
		Title: "Messages per second", Subtitle: "delivered, or published if there is no consumer, or queues declared; logarithmic, further right is better",
		Rows: r.dots(plain, more, func(row *Row) metric { return row.speed }), Format: compact,
	})
	add(chartCost, less, &chart.Dots{
		Title: "Broker CPU time per message", Subtitle: "microseconds, including all its processes and kernel threads; logarithmic, further left is better",
		Rows: r.dots(plain, less, func(*Row) metric { return cost }), Format: micro,
	})
	add(chartLatency, less, &chart.Dots{
		Title: "Latency at a fixed rate", Subtitle: "milliseconds from the scheduled send time, open loop; logarithmic, further left is better",
		Rows: r.latencyDots(plain), Format: milli,
	})
	add(chartNeighbours, less, &chart.Dots{
		Title: "Latency with noisy neighbours", Subtitle: "milliseconds from the scheduled send time, 2,000 a second; logarithmic, further left is better",
		Rows: r.neighbourDots(), Format: milli,
	})
	for _, axis := range r.axes() {
		if axis == axisNeighbours {
			continue
		}
		if l := r.lines(axis); l != nil {
			all[chartName(axis)] = l
		}
	}
	return all
}

// spreadNote explains what charts show of several rounds.
func (r *Report) spreadNote() string {
	if r.Rounds == 1 {
		return ""
	}
	return fmt.Sprintf("; bars show the range of %d rounds", r.Rounds)
}

// micro formats microseconds, and milli milliseconds. Both switch to the next unit at 1,000.
func micro(v float64) string {
	if v >= 999.5 {
		return milli(v / 1000)
	}
	return digits(v) + " µs"
}

func milli(v float64) string {
	if v >= 999.5 {
		return digits(v/1000) + " s"
	}
	return digits(v) + " ms"
}

func (r *Report) dots(rows []*Row, b better, of func(*Row) metric) (dots []chart.Row) {
	for _, row := range rows {
		if row.has(of(row)) {
			dots = append(dots, row.dot(row.id(), row.title(), of(row), b))
		}
	}
	return dots
}

// dot is the row in a chart. If there is one other broker, it ends with how many times the first is ahead.
func (r *Row) dot(name, note string, of metric, b better) chart.Row {
	medians := r.medians(of)
	dot := chart.Row{Name: name, Note: note, Values: medians, Spans: r.spans(of)}
	if len(medians) == 2 {
		dot.Remark = factor(times(medians, b)[0])
	}
	return dot
}

func (r *Report) latencyDots(rows []*Row) (dots []chart.Row) {
	names := []string{"p50", "p99", "p99.9"}
	for _, row := range rows {
		for _, kind := range kinds() {
			for i, p := range percentiles() {
				if of := kind.of(p); row.has(of) {
					dots = append(dots, row.dot(row.id(), kind.name+", "+names[i], of, less))
				}
			}
		}
	}
	return dots
}

// lines is the chart of one axis; nil when no broker's cost is known.
func (r *Report) lines(axis string) picture {
	l := &chart.Lines{
		Title: "CPU time by " + axis, Subtitle: "broker microseconds per message; logarithmic, lower is better" + r.spreadNote(),
		Across: axis, Series: r.Brokers, Format: micro, Values: make([][]float64, len(r.Brokers)), Spans: make([][]chart.Span, len(r.Brokers)),
	}
	known := false
	for _, row := range r.rowsOn(axis) {
		known = known || row.has(cost)
		l.Places = append(l.Places, row.Case.Place)
		spans := row.spans(cost)
		for broker, v := range row.medians(cost) {
			l.Values[broker], l.Spans[broker] = append(l.Values[broker], v), append(l.Spans[broker], spans[broker])
		}
	}
	if !known {
		return nil
	}
	return l
}

func writeChart(dir, name string, p picture) error {
	for _, format := range []chart.Format{chart.SVG, chart.PNG} {
		file, err := os.Create(filepath.Join(dir, name+"."+string(format)))
		if err != nil {
			return err
		}
		if err := errors.Join(p.Write(file, format), file.Close()); err != nil {
			return err
		}
	}
	return nil
}
