//go:build linux

package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
)

// tell writes the last round of a workload.
func tell(out io.Writer, rows []*row) {
	for _, r := range rows {
		i, last := r.interval(cpuTime), len(r.base)-1
		fmt.Fprintf(out, "%-5s %-23s round %-3d %8.3f µs  %8.3f µs  ratio %.3f  %s\n",
			r.id, r.title, last+1, r.base[last].perMessage, r.head[last].perMessage, i.ratio, i)
	}
}

// report writes the table and the verdicts, and returns the exit code. Only a comparison that has decided every row succeeds.
func report(out io.Writer, rows []*row, inTurns bool) (code int) {
	title, wallColumns := "Broker CPU time per message", ""
	if inTurns {
		title, wallColumns = "CPU time per message, of the broker and the kernel's threads, and wall time", " base s  head s  ratio  "
	}
	fmt.Fprintf(out, "\n%s; medians, and ratios of head to base\n\n", title)
	fmt.Fprintf(out, "%-5s %-23s %9s %9s  %-6s %-16s %-6s %s%s\n", "", "workload", "base µs", "head µs", "ratio", "95 % interval", "limit", wallColumns, "rounds")
	titles := map[verdict][]string{}
	for _, r := range rows {
		fmt.Fprintln(out, strings.TrimRight(r.line(inTurns), " "))
		titles[r.verdict()] = append(titles[r.verdict()], r.title)
	}
	fmt.Fprintln(out)
	for _, v := range []struct {
		verdict verdict
		text    string
		code    int
	}{
		{fine, "fine", 0},
		{open, "OPEN, for too few rounds or too much noise", lab.ExitFailed},
		{slower, "SLOWER than the limit", lab.ExitMissed},
	} {
		if found := titles[v.verdict]; len(found) > 0 {
			fmt.Fprintf(out, "%s: %s\n", v.text, strings.Join(found, ", "))
			code = v.code
		}
	}
	return code
}

func (r *row) line(inTurns bool) string {
	i, limit := r.interval(cpuTime), "none"
	if r.limit > 0 {
		limit = fmt.Sprintf("%.2f", r.limit)
	}
	text := fmt.Sprintf("%-5s %-23s %9.3f %9.3f  %-6.3f %-16s %-6s ", r.id, r.title, middle(r.base, cpuTime), middle(r.head, cpuTime), i.ratio, i, limit)
	if inTurns {
		text += fmt.Sprintf("%7.2f %7.2f  %-6.3f ", middle(r.base, wallTime), middle(r.head, wallTime), r.interval(wallTime).ratio)
	}
	text += fmt.Sprintf("%-6d %s", len(r.base), r.verdict())
	if busy := slices.DeleteFunc(slices.Concat(r.base, r.head), func(c cost) bool { return !c.disturbed }); len(busy) > 0 {
		text += fmt.Sprintf("  busy machine in %d of %d runs", len(busy), 2*len(r.base))
	}
	return text
}

// middle is the median of one figure of the rounds.
func middle(rounds []cost, of func(cost) float64) float64 {
	if len(rounds) == 0 {
		return math.NaN()
	}
	var values []float64
	for _, c := range rounds {
		values = append(values, of(c))
	}
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}
