package lab

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
)

// Exit codes.
const (
	ExitMissed = 1 // a target was missed
	ExitFailed = 2 // the flags are wrong, or a measurement failed
)

// Main calls run with a context that a signal cancels, and exits with its result.
func Main(run func(ctx context.Context, args []string, out, errOut io.Writer) int) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// Part is one measurement of a program.
type Part struct {
	Name    string
	Measure func(context.Context) error
}

// Parse adds -only to the flags, parses args, and returns the chosen parts. Numbers and durations must be positive, and the program's own
// checks must pass. Otherwise Parse writes all faults to the flags' output, and reports false.
func Parse(flags *flag.FlagSet, args []string, parts []Part, checks ...func() error) (chosen []Part, ok bool) {
	var names []string
	for _, p := range parts {
		names = append(names, p.Name)
	}
	only := flags.String("only", strings.Join(names, ","), "parts to measure")
	if flags.Parse(args) != nil {
		return nil, false
	}
	var err error
	for name := range strings.SplitSeq(*only, ",") {
		if i := slices.Index(names, name); i < 0 {
			err = errors.Join(err, fmt.Errorf("unknown part %q; the parts are %s", name, strings.Join(names, ", ")))
		} else if !slices.ContainsFunc(chosen, func(p Part) bool { return p.Name == names[i] }) {
			chosen = append(chosen, parts[i])
		}
	}
	flags.Visit(func(f *flag.Flag) {
		if value := reflect.Indirect(reflect.ValueOf(f.Value)); value.CanInt() && value.Int() <= 0 || value.CanFloat() && value.Float() <= 0 {
			err = errors.Join(err, fmt.Errorf("-%s must be positive", f.Name))
		}
	})
	if flags.NArg() > 0 {
		err = errors.Join(err, fmt.Errorf("unexpected argument %q", flags.Arg(0)))
	}
	for _, check := range checks {
		err = errors.Join(err, check())
	}
	if err != nil {
		fmt.Fprintf(flags.Output(), "%s: %v\n", flags.Name(), err)
	}
	return chosen, err == nil
}

// Run measures the parts, which report to card, and returns the exit code. It writes errors and durations to errOut.
func Run(ctx context.Context, program string, parts []Part, card *scorecard.Card, errOut io.Writer) (code int) {
	for _, p := range parts {
		began := time.Now()
		if err := p.Measure(ctx); err != nil {
			fmt.Fprintf(errOut, "%s: %s: %v\n", program, p.Name, err)
			code = ExitFailed
		}
		if ctx.Err() != nil {
			return ExitFailed
		}
		fmt.Fprintf(errOut, "%s took %v\n", p.Name, time.Since(began).Round(time.Second))
	}
	if code == 0 && card.Missed {
		return ExitMissed
	}
	return code
}

// Sleep waits for d, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// ErrMessages reports lost, duplicated or reordered messages.
var ErrMessages = errors.New("messages are missing or wrong")

// RunChecked runs a load, and returns [ErrMessages] if any phase had faults. There may be results even after an error.
func RunChecked(ctx context.Context, m load.Measurement) ([]load.Result, error) {
	results, err := m.Run(ctx)
	for _, r := range results {
		if err == nil && r.Failed() {
			err = fmt.Errorf("%w: %s", ErrMessages, r.Trouble())
		}
	}
	return results, err
}
