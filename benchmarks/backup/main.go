package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/driver"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
)

// bench holds the flags, and the report's state.
type bench struct {
	millrace, data, to     string
	rounds, messages, rate int
	pacedTime              time.Duration

	scorecard.Card
}

func main() { driver.Main(run) }

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	b := &bench{Card: scorecard.Card{Out: out}}
	flags := flag.NewFlagSet("backup", flag.ContinueOnError)
	flags.SetOutput(errOut)
	only := driver.OnlyFlag(flags, []driver.Part{
		{Name: "paced", Measure: b.paced},
		{Name: "cost", Measure: b.cost},
		{Name: "restore", Measure: b.restore},
	})
	flags.StringVar(&b.millrace, "millrace", "bin/millrace", "executable to measure")
	flags.StringVar(&b.data, "data", "", "folder for the brokers' temporary data")
	flags.StringVar(&b.to, "to", "", "back up below this s3://bucket/prefix or folder, instead of a temporary folder")
	flags.IntVar(&b.rounds, "rounds", 3, "cost: pairs of runs, without and with a backup")
	flags.IntVar(&b.messages, "messages", 500_000, "cost, restore: messages of 1 KiB in each run")
	flags.IntVar(&b.rate, "rate", 200, "paced: messages per second; at a low rate, no chunk fills before it is due")
	flags.DurationVar(&b.pacedTime, "paced-time", 12*time.Second, "paced: duration of the load")
	if flags.Parse(args) != nil {
		return driver.ExitFailed
	}
	parts, err := only()
	if min(b.rounds, b.messages, b.rate) <= 0 || b.pacedTime <= 0 {
		err = errors.Join(err, errors.New("numbers and durations must be positive"))
	}
	if flags.NArg() > 0 {
		err = errors.Join(err, fmt.Errorf("unexpected argument %q", flags.Arg(0)))
	}
	if err != nil {
		fmt.Fprintln(errOut, "backup:", err)
		return driver.ExitFailed
	}
	scratch.Clear(b.data)
	fmt.Fprintln(out, "The bodies are W3's: a stamp and a fixed pattern of 1 KiB. They compress far better than real messages.")
	return driver.Run(ctx, "backup", parts, &b.Card, errOut, errOut)
}
