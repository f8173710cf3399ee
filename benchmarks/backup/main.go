package main

import (
	"context"
	"flag"
	"io"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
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

func main() { lab.Main(run) }

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	b := &bench{Card: scorecard.Card{Out: out}}
	flags := flag.NewFlagSet("backup", flag.ContinueOnError)
	flags.SetOutput(errOut)
	flags.StringVar(&b.millrace, "millrace", "bin/millrace", "executable to measure")
	flags.StringVar(&b.data, "data", "", "folder for the brokers' temporary data")
	flags.StringVar(&b.to, "to", "", "back up below this s3://bucket/prefix or folder, instead of a temporary folder")
	flags.IntVar(&b.rounds, "rounds", 3, "cost, cost-json: pairs of runs, without and with a backup")
	flags.IntVar(&b.messages, "messages", 500_000, "cost, cost-json, restore: messages of 1 KiB in each run")
	flags.IntVar(&b.rate, "rate", 200, "paced: messages per second; at a low rate, no chunk fills before it is due")
	flags.DurationVar(&b.pacedTime, "paced-time", 12*time.Second, "paced: duration of the load")
	parts, ok := lab.Parse(flags, args, []lab.Part{
		{Name: "paced", Measure: b.paced},
		{Name: "cost", Measure: func(ctx context.Context) error { return b.cost(ctx, w3(b.messages)) }},
		{Name: "cost-json", Measure: func(ctx context.Context) error { return b.cost(ctx, w3JSON(b.messages)) }},
		{Name: "restore", Measure: b.restore},
	})
	if !ok {
		return lab.ExitFailed
	}
	scratch.Clear(b.data)
	return lab.Run(ctx, "backup", parts, &b.Card, errOut, errOut)
}
