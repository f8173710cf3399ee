package benchmarks

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/internal/ramp"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/suite"
	"github.com/millrace-mq/millrace/internal/client"
)

// The defaults of --rate and --duration in a search.
const (
	firstRate = 1000
	stepTime  = 5 * time.Second
)

// searchOptions are --find-limit and the flags that go with it.
type searchOptions struct {
	bound   time.Duration // 0 for an ordinary run
	against []string
	out     string
}

func (s *searchOptions) declare(flags *pflag.FlagSet) {
	flags.DurationVar(&s.bound, "find-limit", 0, "find the highest rate whose p99 latency is within this bound, such as 50ms; --rate and --duration set the first step")
	flags.StringArrayVar(&s.against, "against", nil, "with --find-limit, a broker as in 'millrace bench run', instead of --url; can be repeated")
	flags.StringVar(&s.out, "out", "", "folder for results.json and a chart; --find-limit adds report.md")
}

// resolveSearch lists the brokers, and turns the workload into the first step of a search if one is wanted.
func (o *options) resolveSearch(flags *pflag.FlagSet, trust client.TLS) (err error) {
	s, given := &o.search, flags.Changed
	o.brokers = []contender.Contender{o.broker}
	switch {
	case !given("find-limit") && given("against"):
		return errors.New("--against requires --find-limit; 'millrace bench run' has it for suites")
	case !given("find-limit") || len(o.workloads) == 0:
		return nil
	case s.bound <= 0:
		return errors.New("--find-limit needs a positive latency, such as 50ms")
	case len(o.workloads) > 1:
		return errors.New("--find-limit takes one workload at a time")
	case given("against") && (given("url") || given("stream-address")):
		return errors.New("--against cannot be used with --url or --stream-address")
	}
	for _, name := range []string{"messages", "speed", "csv", "hdr", "stop-reading"} {
		if given(name) {
			return fmt.Errorf("--%s cannot be used with --find-limit, which runs steps of --duration, beginning at --rate", name)
		}
	}
	w := &o.workloads[0]
	if w.Mode != load.ModeFlow && (w.Mode != load.ModePublish || w.Window == 0) {
		return errors.New("--find-limit needs a workload that publishes and consumes at once, or --publish-only with --window")
	}
	if !given("duration") || w.Duration == 0 {
		w.Duration = stepTime
	}
	w.Messages, w.Rate = 0, cmp.Or(w.Rate, firstRate)
	if given("against") {
		o.brokers, err = o.parseBrokers(trust)
	}
	return err
}

func (o *options) parseBrokers(trust client.TLS) (all []contender.Contender, err error) {
	for _, text := range o.search.against {
		broker, err := contender.ParseWith(text, trust, o.protocol.parseURL)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(all, func(c contender.Contender) bool { return c.Name == broker.Name }) {
			return nil, fmt.Errorf("two brokers are named %s; write --against NAME=WHERE", broker.Name)
		}
		all = append(all, broker)
	}
	return all, nil
}

// findLimit runs the search. It also reports after an interrupt or an error, if any step was finished.
func findLimit(ctx context.Context, c *cobra.Command, o options) error {
	versions, err := o.identify(ctx)
	if err == nil && o.search.out != "" {
		err = os.MkdirAll(o.search.out, 0o755) // fail now, and not after minutes
	}
	if err != nil {
		return err
	}
	r := suite.LimitReport{Notes: slices.Concat(lab.Notes(), versions, []string{"`millrace bench " + commandLine(given(c.Flags())) + "`"})}
	r.Outcome, err = o.newSearch(c.ErrOrStderr()).Run(ctx)
	if !slices.ContainsFunc(r.Limits, func(l ramp.Limit) bool { return len(l.Steps) > 0 }) {
		return err
	}
	for i, l := range r.Limits {
		if !o.brokers[i].Started() && len(l.Steps) > 0 {
			fmt.Fprintf(c.ErrOrStderr(), "Changed the broker at %s.\n", l.Broker)
		}
		if l.Complete && l.Rate == 0 {
			err = errors.Join(err, fmt.Errorf("%s: no rate held, down to 1 message per second", l.Broker))
		}
	}
	if o.search.out != "" {
		err = errors.Join(err, r.Write(o.search.out))
	} else if !o.output.json {
		r.Notes = append(r.Notes, "add --out FOLDER for a chart of latency against rate")
	}
	if o.output.json {
		encoder := json.NewEncoder(c.OutOrStdout())
		encoder.SetIndent("", "  ")
		return errors.Join(err, encoder.Encode(r))
	}
	_, writeErr := io.WriteString(c.OutOrStdout(), r.Markdown(false))
	return errors.Join(err, writeErr)
}

// identify returns the versions of the running brokers. MQTT has no way to ask for one.
func (o *options) identify(ctx context.Context) (notes []string, err error) {
	for _, b := range o.brokers {
		if b.Started() || o.protocol.name == protocolMQTT {
			continue
		}
		err = errors.Join(err, onAnyNode(ctx, b, func(a client.Address) error {
			version, err := load.Reach(ctx, a, o.patience)
			if err == nil {
				notes = append(notes, b.Name+" is "+version)
			}
			return err
		}))
	}
	return notes, err
}

func (o *options) newSearch(errOut io.Writer) ramp.Search {
	s := ramp.Search{Workload: o.workloads[0], Bound: o.search.bound}
	if r := s.Workload.Recording; r != nil {
		s.RecordedRate = r.Rate()
	}
	for _, b := range o.brokers {
		s.Brokers = append(s.Brokers, b.Name)
	}
	s.Measure = func(ctx context.Context, broker int, w load.Workload, ticks func(load.Tick)) ([]load.Result, error) {
		o.broker = o.brokers[broker]
		if o.broker.Started() {
			w.Kept = nil // each step gets a new broker
		}
		live := newLive(errOut, o.broker.Name)
		defer live.clear()
		results, _, err := measureOne(ctx, o, w, func(t load.Tick) {
			live.show(t)
			ticks(t)
		})
		return results, err
	}
	s.Progress = func(broker string, step ramp.Step) {
		fmt.Fprintf(errOut, "%-16s %10s/s  p99 %-8v %s\n", broker, rate(float64(step.Rate)), short(step.P99), step.Verdict)
	}
	return s
}
