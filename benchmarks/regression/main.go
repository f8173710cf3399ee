package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
)

// Exit codes.
const (
	exitSlower = 1
	exitFailed = 2
)

// errTime ends a comparison whose time is up.
var errTime = errors.New("the time is up")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	flags := flag.NewFlagSet("regression", flag.ContinueOnError)
	flags.SetOutput(errOut)
	base := flags.String("base", "", "executable of millrace that is compared with")
	head := flags.String("head", "", "executable of millrace that may be slower")
	only := flags.String("only", "W1,W2,W3,W4,W6,W7,W8,W9,W10", "workloads, by name or W number")
	limit := flags.Duration("time", 20*time.Minute, "conclude after this time, whatever the noise leaves open")
	scale := flags.Float64("scale", 0.2, "multiply numbers of messages; at 0.2 a run takes half a second of CPU")
	data := flags.String("data", "", "folder in which the brokers keep their data for the time being")
	if err := flags.Parse(args); err != nil {
		return exitFailed
	}
	workloads, err := find(*only)
	b, brokersErr := newBrokers(*base, *head)
	b.settings.Data, b.scale = *data, *scale
	if err := errors.Join(err, brokersErr, positive("time", limit.Seconds()), positive("scale", *scale)); err != nil {
		fmt.Fprintln(errOut, "regression:", err)
		return exitFailed
	}
	scratch.Clear(*data)
	ctx, cancel := context.WithTimeoutCause(ctx, *limit, errTime)
	defer cancel()
	rows, err := compare(ctx, workloads, b.round, func(_ load.Workload, rows []*row) { tell(errOut, rows) })
	any := report(out, rows)
	if err == nil && ctx.Err() != nil && !errors.Is(context.Cause(ctx), errTime) {
		err = context.Cause(ctx)
	}
	switch {
	case err != nil:
		fmt.Fprintln(errOut, "regression:", err)
		return exitFailed
	case any:
		return exitSlower
	}
	return 0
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
		w, ok := load.Find(strings.TrimSpace(name))
		if !ok {
			err = errors.Join(err, fmt.Errorf("no workload %q; 'millrace bench list' lists them", name))
			continue
		}
		if !slices.ContainsFunc(found, func(other load.Workload) bool { return other.Name == w.Name }) {
			found = append(found, w)
		}
	}
	return found, err
}

// tell writes how far a workload is.
func tell(out io.Writer, rows []*row) {
	for _, r := range rows {
		i := r.interval()
		fmt.Fprintf(out, "%-4s %-20s round %-3d %8.3f µs  %8.3f µs  ratio %.3f  %s\n",
			r.id, r.title, len(r.base), r.base[len(r.base)-1], r.head[len(r.head)-1], i.ratio, i)
	}
}

// String words the interval itself.
func (i interval) String() string {
	if math.IsInf(i.high, 1) {
		return "unknown"
	}
	return fmt.Sprintf("%.3f to %.3f", i.low, i.high)
}

// report writes the table and the verdicts, and returns whether anything is slower.
func report(out io.Writer, rows []*row) (any bool) {
	fmt.Fprintf(out, "\nCPU time of the broker for each message; ratio of head to base, medians\n\n")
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
