//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/limit"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
)

func main() { lab.Main(run) }

const (
	// usualWorkloads cover small messages, confirms, a backlog's drain, a stream's replay and single acks.
	usualWorkloads = "W1,W3,W4,S3,A1"
	allWorkloads   = "W1,W2,W3,W4,W6,W7,W8,W9,W10,S1,S2,S3,S4,apps"
	// leastRounds is the fewest rounds that give an interval.
	leastRounds = 6
)

// options are the parsed flags.
type options struct {
	brokers   brokers
	workloads []load.Workload
	time      time.Duration
	inTurns   bool
	rules     rules
	limits    bool
}

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	o, ok := parse(args, errOut)
	if !ok {
		return lab.ExitFailed
	}
	scratch.Clear(o.brokers.settings.Data)
	play := o.brokers.round
	if o.inTurns {
		play = turn(o.brokers.turn).round
	}
	code, err := o.measure(ctx, play, out, errOut)
	if err == nil && o.limits && ctx.Err() == nil {
		err = reportLimits(ctx, out, o.brokers.settings.Data)
	}
	if err = cmp.Or(err, context.Cause(ctx)); err != nil {
		fmt.Fprintln(errOut, "regression:", err)
		return lab.ExitFailed
	}
	return code
}

// parse reads the flags, and reports what is wrong with them on errOut.
func parse(args []string, errOut io.Writer) (o options, ok bool) {
	flags := flag.NewFlagSet("regression", flag.ContinueOnError)
	flags.SetOutput(errOut)
	base := flags.String("base", "", "millrace executable to compare with")
	head := flags.String("head", "", "millrace executable that may be slower")
	only := flags.String("only", usualWorkloads, "workloads, by name or number; apps is A1 to A10; all adds W1 to W10 and S1 to S4, which need a base with the stream protocol")
	flags.DurationVar(&o.time, "time", 0, "fail after this time if a verdict is still open; by default 2m for each workload, at least 10m, and twice that with -in-turns")
	flags.Float64Var(&o.rules.tolerance, "tolerance", 0.02, "share by which CPU time may rise")
	flags.Float64Var(&o.rules.together, "together", 0, "judge the publishing of a backlog only together with its drain, and let their sum rise by this share")
	scale := flags.Float64("scale", 0.2, "multiply numbers of messages; at 0.2 a run takes half a second of CPU; with -in-turns the default is 1")
	data := flags.String("data", "", "folder for the brokers' temporary data")
	flags.BoolVar(&o.inTurns, "in-turns", false, "run the builds one after the other, count the kernel's threads too, and show wall time")
	flags.IntVar(&o.rules.rounds, "rounds", leastRounds, "rounds that each workload gets before the next begins; those with an open verdict then get more")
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
	if !o.inTurns && (given["pause"] || given["touch"]) {
		modeErr = errors.New("-pause and -touch need -in-turns")
	}
	if given["together"] {
		modeErr = errors.Join(modeErr, positive("together", o.rules.together))
	}
	if !given["time"] {
		o.time = time.Duration(max(len(o.workloads), 5)) * 2 * time.Minute
		if o.inTurns {
			o.time *= 2
		}
	}
	err := errors.Join(findErr, brokersErr, modeErr,
		positive("time", o.time.Seconds()), positive("scale", *scale), positive("rounds", float64(o.rules.rounds)), positive("tolerance", o.rules.tolerance))
	if err != nil {
		fmt.Fprintln(errOut, "regression:", err)
	}
	return o, err == nil
}

// measure compares the builds, writes the report and returns the exit code. After an error, the report has the complete rounds.
func (o *options) measure(ctx context.Context, play round, out, errOut io.Writer) (code int, err error) {
	ctx, cancel := context.WithTimeout(ctx, o.time)
	defer cancel()
	rows, err := compare(ctx, o.workloads, o.rules, play, func(rows []*row) { tell(errOut, rows) })
	return report(out, rows, o.inTurns), err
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
	if names == "all" {
		names = allWorkloads
	}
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
