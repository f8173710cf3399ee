package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/suite"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/tools/command"
)

const suiteText = `Compare brokers with a suite of workloads. The brokers take turns.

Specify each broker as [NAME=]WHERE[,pid=N][,tls=HOST:PORT]. WHERE is the URL of a running broker, the word millrace to start a
new one for each workload, or the path of another millrace executable. For a running broker, add pid= (repeatable; child
processes are included) to report CPU time and memory, and tls= to include the TLS workloads. For a cluster, give the URLs of
its nodes with commas.`

const suiteExample = `
  millrace bench run compare --against millrace --against rabbitmq=amqp://guest:guest@127.0.0.1:5672,pid=4711 --rounds 3 --out results
  millrace bench run compare --against new=millrace --against old=./millrace-0.1 --only W3,W9
  millrace bench run scaling --against millrace --only bindings --scale 0.1
  millrace bench run neighbours --against millrace --rounds 3`

// suiteOptions are what 'millrace bench run' is asked for.
type suiteOptions struct {
	cfg     suite.Config
	out     string // a folder; "" is none
	notes   []string
	consent consent
}

// suiteCommand is 'millrace bench run'.
func suiteCommand() *cobra.Command {
	var names []string
	for _, s := range listedSuites() {
		names = append(names, cobra.CompletionWithDesc(s.Name, s.Summary))
	}
	c := &cobra.Command{
		Use: "run SUITE", Short: "compare brokers with a suite of workloads",
		Long: suiteText + "\n\nSuites:\n" + suiteList(), Example: suiteExample,
		Args: command.Args("SUITE"), ValidArgs: names,
	}
	resolve, data := declareSuite(c.Flags())
	command.Folder(c, "data")
	command.Folder(c, "out")
	command.Choices(c, "sync", "disk", "os")
	command.Choices(c, "against", "millrace\tstart a new broker for each workload")
	c.RunE = tidily(data, func(ctx context.Context, c *cobra.Command, args []string) error {
		o, err := resolve(args[0])
		if err != nil {
			return command.Usage(err)
		}
		workloads, err := workloadsOf(o.cfg)
		if err != nil {
			return err
		}
		if proceed, err := o.consent.obtain(ctx, c, o.cfg.Contenders, workloads); !proceed {
			return err
		}
		line := commandLine(append(args, given(c.Flags())...))
		return runSuite(ctx, o, line, c.OutOrStdout(), c.ErrOrStderr())
	})
	return c
}

// declareSuite declares the flags, and returns what reads them once they are parsed, and the folder of --data.
func declareSuite(flags *pflag.FlagSet) (resolve func(name string) (suiteOptions, error), data *string) {
	var o suiteOptions
	var trust client.TLS
	against := flags.StringArray("against", nil, "broker to measure; can be repeated, and the first is the baseline")
	flags.IntVar(&o.cfg.Rounds, "rounds", 1, "runs per workload and broker; the report shows medians")
	flags.Float64Var(&o.cfg.Scale, "scale", 1, "multiply all message counts by this factor")
	flags.DurationVar(&o.cfg.RunTime, "run-time", 0, "in the suites compare, ordinary, apps, amqp1 and amqp010, send fewer messages so that a run fits into this time; 0 is unlimited")
	flags.StringSliceVar(&o.cfg.Only, "only", nil, "run only these workloads: names, W numbers, or a varied parameter such as bindings")
	flags.StringVar(&o.out, "out", "", "folder for report.md, results.json and the charts")
	flags.StringArrayVar(&o.notes, "note", nil, "add a line to the report, such as a version; can be repeated")
	flags.StringVar(&trust.CA, "tls-ca", "", "CA certificate file for TLS connections")
	flags.BoolVar(&trust.Insecure, "tls-insecure", false, "do not verify the broker's TLS certificate")
	flags.StringVar(&o.cfg.Settings.Data, "data", "", "folder for the temporary data of brokers that the benchmark starts")
	flags.StringVar(&o.cfg.Settings.Sync, "sync", "disk", "sync level of brokers that the benchmark starts: disk or os")
	flags.BoolVar(&o.cfg.Reconnect, "reconnect", false, reconnectUsage)
	flags.DurationVar(&o.cfg.Patience, "patience", load.DefaultPatience, "fail after this long without progress")
	o.consent.declare(flags)
	return func(name string) (suiteOptions, error) {
		var err error
		faults := []error{contender.CheckSync(o.cfg.Settings.Sync)}
		if o.cfg.Suite, err = suite.Find(name); err != nil {
			faults = append(faults, err)
		}
		for _, text := range *against {
			c, err := contender.Parse(text, trust)
			faults = append(faults, err)
			o.cfg.Contenders = append(o.cfg.Contenders, c)
		}
		if len(*against) == 0 {
			faults = append(faults, errors.New("specify at least one broker with --against"))
		}
		if err := errors.Join(faults...); err != nil {
			return o, err
		}
		if o.cfg.Patience < time.Second {
			return o, fmt.Errorf("--patience must be at least 1s, not %v", o.cfg.Patience)
		}
		return o, o.cfg.Validate()
	}, &o.cfg.Settings.Data
}

// runSuite runs a suite; line is what was asked for, for the report.
func runSuite(ctx context.Context, o suiteOptions, line string, out, errOut io.Writer) error {
	var err error
	if o.cfg.Generator, err = os.Executable(); err != nil {
		return err
	}
	showProgress(&o.cfg, errOut)
	outcome, interrupted := suite.Run(ctx, o.cfg)
	if outcome == nil {
		return interrupted
	}
	r := suite.Report{
		Outcome: outcome, Title: "Suite " + outcome.Suite.Name,
		Notes: append(lab.Notes(), append(o.notes, "`millrace bench run "+line+"`")...),
	}
	if _, err := io.WriteString(out, r.Markdown(false)); err != nil {
		return err
	}
	if o.out != "" {
		if err := r.Write(o.out); err != nil {
			return err
		}
	}
	if interrupted != nil {
		return interrupted
	}
	if outcome.Failed() {
		return command.ErrFaults
	}
	return nil
}

// given are the flags that were given, as arguments again.
func given(flags *pflag.FlagSet) (args []string) {
	flags.Visit(func(f *pflag.Flag) {
		if f.NoOptDefVal != "" { // a switch takes no separate value
			args = append(args, strings.TrimSuffix("--"+f.Name+"="+f.Value.String(), "=true"))
			return
		}
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			args = append(args, "--"+f.Name, value)
		}
	})
	return args
}

// commandLine quotes arguments for a shell. It leaves out passwords, notes (which the report lists separately)
// and local folders.
func commandLine(args []string) string {
	words := make([]string, 0, len(args))
	for i := 0; i < len(args); i++ {
		switch args[i] {
		case "--note", "--data", "--out", "--tls-ca":
			i++
			continue
		}
		word := password.ReplaceAllString(args[i], "$1:…@")
		if strings.ContainsAny(word, " \t'\"$&;|<>()") {
			word = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

// password matches the password in a URL, which a report must not show.
var password = regexp.MustCompile(`(://[^:/]+):[^/]+@`)

// showProgress tells on errOut what is run: a line for each measurement, and on a terminal how it goes.
func showProgress(cfg *suite.Config, errOut io.Writer) {
	watch := newLive(errOut, "")
	title := ""
	cfg.Begin = func(c suite.Case, broker string, round int) {
		title = fmt.Sprintf("%-18s %-16s round %d", c.Workload.Name, broker, round+1)
		watch.title = title
	}
	if watch.out != nil {
		cfg.Ticks = watch.show
	}
	cfg.End = func(_ suite.Case, _ string, results []load.Result, err error) {
		watch.clear()
		for i := range results {
			r := &results[i]
			cpu := "-"
			if r.Broker != nil {
				cpu = fmt.Sprintf("%.2f", r.PerMessage(r.Broker.CPU))
			}
			busy := ""
			if r.Machine != nil && r.Machine.Busy() {
				busy = "  " + r.Machine.String()
			}
			fmt.Fprintf(errOut, "%s  %10s published/s  %10s delivered/s  %8s µs  faults: %s%s\n",
				title, rate(r.PublishRate()), rate(r.DeliverRate()), cpu, r.Trouble(), busy)
		}
		if err != nil {
			fmt.Fprintf(errOut, "%s  %s\n", title, strings.ReplaceAll(err.Error(), "\n", "; "))
		}
	}
}

// listedSuites is only for help texts. Every command builds those, so the suites are made once.
var listedSuites = sync.OnceValue(suite.All)

// suiteList describes the suites.
func suiteList() string {
	var b strings.Builder
	for _, s := range listedSuites() {
		fmt.Fprintf(&b, "  %-10s %s\n", s.Name, s.Summary)
	}
	return b.String()
}
