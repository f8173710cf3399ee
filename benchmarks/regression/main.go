//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/limit"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
)

func main() { lab.Main(run) }

// options are the parsed flags.
type options struct {
	brokers   brokers
	workloads []load.Workload
	time      time.Duration
	inTurns   bool
	rounds    int
	limits    bool
}

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	o, ok := parse(args, errOut)
	if !ok {
		return lab.ExitFailed
	}
	scratch.Clear(o.brokers.settings.Data)
	anySlower, err := o.measure(ctx, out, errOut)
	if err == nil && o.limits && ctx.Err() == nil {
		err = reportLimits(ctx, out, o.brokers.settings.Data)
	}
	switch err = cmp.Or(err, context.Cause(ctx)); {
	case err != nil:
		fmt.Fprintln(errOut, "regression:", err)
		return lab.ExitFailed
	case anySlower:
		return lab.ExitMissed
	}
	return 0
}

// parse reads the flags, and reports what is wrong with them on errOut.
func parse(args []string, errOut io.Writer) (o options, ok bool) {
	flags := flag.NewFlagSet("regression", flag.ContinueOnError)
	flags.SetOutput(errOut)
	base := flags.String("base", "", "millrace executable to compare with")
	head := flags.String("head", "", "millrace executable that may be slower")
	only := flags.String("only", "W1,W2,W3,W4,W6,W7,W8,W9,W10,apps", "workloads, by name or number; apps is A1 to A10; S1 to S4 need a base with the stream protocol")
	flags.DurationVar(&o.time, "time", 40*time.Minute, "stop after this time, even if the result is still open")
	scale := flags.Float64("scale", 0.2, "multiply numbers of messages; at 0.2 a run takes half a second of CPU; with -in-turns the default is 1")
	data := flags.String("data", "", "folder for the brokers' temporary data")
	flags.BoolVar(&o.inTurns, "in-turns", false, "run the builds one after the other, count the kernel's threads too, and show wall time")
	flags.IntVar(&o.rounds, "rounds", 6, "with -in-turns: number of rounds; an interval needs at least 6")
	pause := flags.Duration("pause", 3*time.Second, "with -in-turns: wait this long before each run")
	touch := flags.Bool("touch", false, "with -in-turns: just before each run, touch as much free memory as the run writes")
	flags.BoolVar(&o.limits, "limits", false, "afterwards, measure the CPU time of the rows of 'millrace bench limit'")
	if flags.Parse(args) != nil {
		return o, false
	}
	given := map[string]bool{}
	flags.Visit(func(f *flag.Flag) { given[f.Name] = true })
	if o.inTurns && !given["scale"] {
		*scale = 1
	}
	var findErr, brokersErr, modeErr error
	o.workloads, findErr = find(*only)
	o.brokers, brokersErr = newBrokers(*base, *head)
	o.brokers.settings.Data, o.brokers.scale, o.brokers.pause, o.brokers.touch = *data, *scale, *pause, *touch
	if !o.inTurns && (given["rounds"] || given["pause"] || given["touch"]) {
		modeErr = errors.New("-rounds, -pause and -touch need -in-turns")
	}
	err := errors.Join(findErr, brokersErr, modeErr,
		positive("time", o.time.Seconds()), positive("scale", *scale), positive("rounds", float64(o.rounds)))
	if err != nil {
		fmt.Fprintln(errOut, "regression:", err)
	}
	return o, err == nil
}

// measure compares the builds and writes the report, which after an error has the rounds that were complete.
func (o *options) measure(ctx context.Context, out, errOut io.Writer) (anySlower bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, o.time)
	defer cancel()
	if o.inTurns {
		rows, err := inTurns(ctx, o.workloads, o.rounds, o.brokers.turn, errOut)
		return reportTurns(out, rows), err
	}
	rows, err := compare(ctx, o.workloads, o.brokers.round, func(_ load.Workload, rows []*row) { tell(errOut, rows) })
	return report(out, rows), err
}

// reportLimits measures what the same bytes cost without a broker.
func reportLimits(ctx context.Context, out io.Writer, data string) error {
	results, err := limit.Measure(ctx, limit.Config{Data: data, Time: time.Second})
	fmt.Fprint(out, "\nCPU time without a broker, µs per KiB\n\n")
	for _, r := range results {
		if r.KiBCPU > 0 {
			fmt.Fprintf(out, "%-36s %7.3f\n", r.Name, r.KiBCPU)
		}
	}
	return err
}

func positive(name string, value float64) error {
	if !(value > 0) {
		return fmt.Errorf("-%s is not more than 0", name)
	}
	return nil
}

// find returns the workloads that are named, each once.
func find(names string) (found []load.Workload, err error) {
	for name := range strings.SplitSeq(names, ",") {
		name = strings.TrimSpace(name)
		named := slices.DeleteFunc(load.Apps(), func(w load.Workload) bool {
			return name != "apps" && name != w.Name && !strings.EqualFold(name, w.ID)
		})
		if w, ok := load.Find(name); ok {
			named = append(named, w)
		}
		if len(named) == 0 {
			err = errors.Join(err, fmt.Errorf("no workload %q; 'millrace bench list' lists them", name))
		}
		for _, w := range named {
			if !slices.ContainsFunc(found, func(other load.Workload) bool { return other.Name == w.Name }) {
				found = append(found, w)
			}
		}
	}
	return found, err
}

// tell writes how far a workload is.
func tell(out io.Writer, rows []*row) {
	for _, r := range rows {
		i := r.interval()
		fmt.Fprintf(out, "%-5s %-20s round %-3d %8.3f µs  %8.3f µs  ratio %.3f  %s\n",
			r.id, r.title, len(r.base), r.base[len(r.base)-1], r.head[len(r.head)-1], i.ratio, i)
	}
}

// report writes the table and the verdicts, and returns whether anything is slower.
func report(out io.Writer, rows []*row) (any bool) {
	fmt.Fprintf(out, "\nBroker CPU time per message; ratio of head to base, medians\n\n")
	fmt.Fprintf(out, "%-4s %-20s %9s %9s  %-6s %-16s %-6s\n", "", "workload", "base µs", "head µs", "ratio", "95 % interval", "rounds")
	words, product := map[verdict][]string{}, 1.0
	for _, r := range rows {
		i := r.interval()
		fmt.Fprintf(out, "%-4s %-20s %9.3f %9.3f  %-6.3f %-16s %-6d %s\n",
			r.id, r.title, middle(r.base), middle(r.head), i.ratio, i, len(r.base), i.verdict())
		words[i.verdict()] = append(words[i.verdict()], r.id)
		product *= i.ratio
	}
	fmt.Fprintln(out)
	if len(rows) > 1 {
		fmt.Fprintf(out, "geometric mean of the ratios: %.3f\n", math.Pow(product, 1/float64(len(rows))))
	}
	for _, v := range []struct {
		verdict verdict
		text    string
	}{
		{slower, "slower by more than 2 %"},
		{fine, "fine, not slower by more than 2 %"},
		{open, "open, too much noise for the time"},
	} {
		if ids := words[v.verdict]; len(ids) > 0 {
			fmt.Fprintf(out, "%s: %s\n", v.text, strings.Join(ids, ", "))
		}
	}
	return len(words[slower]) > 0
}

func (v verdict) String() string { return [...]string{"open", "fine", "SLOWER"}[v] }

// middle is the median of what the rounds gave.
func middle(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
