// Command workqueues measures scheduled messages, retries, deduplication, message groups, selectors, last-value queues and transactional
// messages. It prints Markdown tables, and each target as met or missed.
//
//	make bench-work-queues ARGS="-only cpu -match groups"
//
// docs/performance.md describes the method. The exit code is 1 if a target was missed, and 2 if a measurement failed.
//
// Each measurement has a broker process of its own. The selector and transactions parts run each consumer in a goroutine, and wait for them.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/server/client"
)

// Exit codes.
const (
	exitMissed = 1
	exitFailed = 2
)

// bench holds the flags and the report.
type bench struct {
	millrace    contender.Contender
	data, match string
	parts       []part

	rounds, messages, backlog, open int
	watch                           time.Duration

	scorecard.Card
}

// part is one table, which -only selects by name.
type part struct {
	name    string
	measure func(*bench, context.Context) error
}

var parts = []part{
	{"cpu", (*bench).cpu},
	{"memory", (*bench).memory},
	{"due", (*bench).due},
	{"selector", (*bench).selector},
	{"transactions", (*bench).transactions},
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	b := &bench{Card: scorecard.Card{Out: out}}
	if !b.parse(args, errOut) {
		return exitFailed
	}
	scratch.Clear(b.data)
	code := 0
	for _, p := range b.parts {
		if err := p.measure(b, ctx); err != nil {
			fmt.Fprintf(errOut, "workqueues: %s: %v\n", p.name, err)
			code = exitFailed
		}
		if ctx.Err() != nil {
			return exitFailed
		}
	}
	if code == 0 && b.Missed {
		return exitMissed
	}
	return code
}

// parse reads the flags, and reports what is wrong with them.
func (b *bench) parse(args []string, errOut io.Writer) (ok bool) {
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	flags := flag.NewFlagSet("workqueues", flag.ContinueOnError)
	flags.SetOutput(errOut)
	only := flags.String("only", strings.Join(names, ","), "parts to measure")
	millrace := flags.String("millrace", "bin/millrace", "executable to measure")
	flags.StringVar(&b.match, "match", "", "cpu, memory, due: measure only the rows whose name contains this text")
	flags.StringVar(&b.data, "data", "", "folder for the brokers' temporary data")
	flags.IntVar(&b.rounds, "rounds", 5, "cpu, transactions: number of pairs of runs for each feature")
	flags.IntVar(&b.messages, "messages", 500_000, "cpu, transactions: messages in each run")
	flags.IntVar(&b.backlog, "backlog", 10_000_000, "memory, due, selector: messages in the queue")
	flags.IntVar(&b.open, "open", 100_000, "transactions: how many are left open")
	flags.DurationVar(&b.watch, "watch", 10*time.Second, "due, selector: how long delays are measured")
	if flags.Parse(args) != nil {
		return false
	}
	var err error
	if b.millrace, err = contender.Parse(*millrace, client.TLS{}); err == nil && (!b.millrace.Started() || *millrace == contender.Itself) {
		err = fmt.Errorf("-millrace must be the path of an executable, not %q", *millrace)
	}
	for name := range strings.SplitSeq(*only, ",") {
		if i := slices.Index(names, name); i >= 0 {
			b.parts = append(b.parts, parts[i])
		} else {
			err = errors.Join(err, fmt.Errorf("unknown part %q; the parts are %s", name, strings.Join(names, ", ")))
		}
	}
	if min(b.rounds, b.messages, b.open) <= 0 || b.watch <= 0 {
		err = errors.Join(err, errors.New("numbers and durations must be positive"))
	}
	if b.backlog < leastBacklog {
		err = errors.Join(err, fmt.Errorf("-backlog must be at least %d", leastBacklog))
	}
	if flags.NArg() > 0 {
		err = errors.Join(err, fmt.Errorf("unexpected argument %q", flags.Arg(0)))
	}
	if err != nil {
		fmt.Fprintln(errOut, "workqueues:", err)
	}
	return err == nil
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
