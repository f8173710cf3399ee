// Command workqueues measures scheduled messages, retries, deduplication, message groups, selectors, last-value queues and transactional
// messages. It prints Markdown tables, and each target as met or missed.
//
//	make bench-work-queues ARGS="-only cpu -match groups"
//
// benchmarks/README.md describes the method. The exit code is 1 if a target was missed, and 2 if a measurement failed.
//
// Each measurement has a broker process of its own. The selector and transactions parts run each consumer in a goroutine, and wait for them.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/server/client"
)

// bench holds the flags and the report.
type bench struct {
	millrace    contender.Contender
	data, match string

	rounds, messages, backlog, open int
	watch                           time.Duration

	scorecard.Card
}

func main() { lab.Main(run) }

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	b := &bench{Card: scorecard.Card{Out: out}}
	flags := flag.NewFlagSet("workqueues", flag.ContinueOnError)
	flags.SetOutput(errOut)
	millrace := flags.String("millrace", "bin/millrace", "executable to measure")
	flags.StringVar(&b.match, "match", "", "cpu, memory, due: measure only the rows whose name contains this text")
	flags.StringVar(&b.data, "data", "", "folder for the brokers' temporary data")
	flags.IntVar(&b.rounds, "rounds", 5, "cpu, transactions: number of pairs of runs for each feature")
	flags.IntVar(&b.messages, "messages", 500_000, "cpu, transactions: messages in each run")
	flags.IntVar(&b.backlog, "backlog", 10_000_000, "memory, due, selector: messages in the queue")
	flags.IntVar(&b.open, "open", 100_000, "transactions: how many are left open")
	flags.DurationVar(&b.watch, "watch", 10*time.Second, "due, selector: how long delays are measured")
	parts, ok := lab.Parse(flags, args, []lab.Part{
		{Name: "cpu", Measure: b.cpu},
		{Name: "memory", Measure: b.memory},
		{Name: "due", Measure: b.due},
		{Name: "selector", Measure: b.selector},
		{Name: "transactions", Measure: b.transactions},
	}, func() error { return b.checkFlags(*millrace) })
	if !ok {
		return lab.ExitFailed
	}
	scratch.Clear(b.data)
	return lab.Run(ctx, "workqueues", parts, &b.Card, errOut, io.Discard)
}

// checkFlags also sets the executable to measure.
func (b *bench) checkFlags(millrace string) (err error) {
	if b.millrace, err = contender.Parse(millrace, client.TLS{}); err == nil && (!b.millrace.Started() || millrace == contender.Itself) {
		err = fmt.Errorf("-millrace must be the path of an executable, not %q", millrace)
	}
	if b.backlog < leastBacklog {
		err = errors.Join(err, fmt.Errorf("-backlog must be at least %d", leastBacklog))
	}
	return err
}

// wanted reports whether -match selects a row.
func (b *bench) wanted(row string) bool { return strings.Contains(row, b.match) }

// noneMissed reports a target that applies to each row of a table.
func (b *bench) noneMissed(target string, missed []string) {
	if len(missed) > 0 {
		target += "; not so for " + strings.Join(missed, "; ")
	}
	b.Target(len(missed) == 0, "%s", target)
}
