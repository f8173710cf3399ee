package benchmarks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/tools/command"
)

// Command is 'millrace bench'.
func Command() *cobra.Command {
	c := measureCommand()
	c.AddCommand(listCommand(), suiteCommand(), limitCommand(), mergeCommand())
	return c
}

func listCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "list the workloads and the suites",
		RunE: func(c *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(c.OutOrStdout(), "Workloads, for 'millrace bench --workload NAME':\n%s\nSuites, for 'millrace bench run SUITE':\n%s",
				workloadList(), suiteList())
			return err
		},
	}
}

// workloadList describes the catalogue.
func workloadList() string {
	var b strings.Builder
	for _, w := range append(load.Catalogue(), load.Streams()...) {
		fmt.Fprintf(&b, "  %-6s %-17s %s\n", w.ID, w.Name, w.Summary)
	}
	return b.String()
}

// workloadNames are what --workload takes, with what they are.
func workloadNames() []string {
	names := []string{"all"}
	for _, w := range append(load.Catalogue(), load.Streams()...) {
		names = append(names, w.Name)
	}
	return names
}

// measureCommand is 'millrace bench' itself.
func measureCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "bench", Short: "benchmark an AMQP or MQTT broker", Long: measureText, Example: measureExample, GroupID: command.GroupBroker,
	}
	resolve, data := declareOptions(c.Flags())
	command.Folder(c, "data")
	command.Folder(c, "out")
	command.Choices(c, "sync", "disk", "os")
	command.Choices(c, "protocol", protocols...)
	command.Choices(c, "exchange", "default", "direct", "fanout", "topic", "headers")
	command.List(c, "workload", workloadNames()...)
	c.Args = command.Args()
	helpPerfTestUsers(c)
	c.RunE = tidily(data, func(ctx context.Context, c *cobra.Command, _ []string) error {
		o, err := resolve()
		if err != nil {
			return command.Usage(err)
		}
		o.isolate()
		o.consent.streamHost = o.protocol.streamHost
		return o.withRecording(ctx, c, func() error {
			if proceed, err := o.consent.obtain(ctx, c, o.brokers, o.workloads); !proceed {
				return err
			}
			if o.search.bound > 0 {
				return findLimit(ctx, c, o)
			}
			return measure(ctx, o, c.OutOrStdout(), c.ErrOrStderr())
		})
	})
	return c
}

// measure runs the workloads, one after the other.
func measure(ctx context.Context, o options, out, errOut io.Writer) error {
	files, err := openFiles(o.output)
	if err != nil {
		return err
	}
	r := report{out: out, json: o.output.json, locks: o.output.locks}
	var faults []error
	measured := false
	for _, w := range o.workloads {
		live := newLive(errOut, w.Name)
		var ticks func(load.Tick)
		if live.out != nil || files.csv != nil {
			ticks = func(t load.Tick) {
				live.show(t)
				files.tick(w.Name, t)
			}
		}
		if w.Instances > 0 {
			fmt.Fprintf(errOut, "This is instance %d of %d. The run %s begins once all have been started.\n", w.Instance+1, w.Instances, w.Run)
		}
		results, part, err := measureOne(ctx, &o, w, ticks)
		if part != nil {
			files.writeJSON(fmt.Sprintf(partFile, w.Instance+1), part)
		}
		live.clear()
		measured = measured || len(results) > 0
		for _, result := range results {
			r.add(result)
			files.result(result)
		}
		if _, ok := errors.AsType[*load.Unreachable](err); ok {
			faults = append(faults, err) // the same for each other workload
			break
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", w.Name, err))
		}
		if ctx.Err() != nil {
			break
		}
	}
	err = r.conclude(append(faults, files.close())...)
	if measured && !o.broker.Started() {
		fmt.Fprintf(errOut, "Changed the broker at %s.\n", o.broker.Name)
	}
	return err
}

// measureOne runs one workload, against the broker that is named or one of its own. An instance of a larger run also returns its part.
func measureOne(ctx context.Context, o *options, w load.Workload, ticks func(load.Tick)) (results []load.Result, part *load.Part, err error) {
	settings := o.settings
	settings.TLS, settings.Stream = w.TLS, w.Stream
	broker, err := o.broker.Start(ctx, settings)
	if err != nil {
		return nil, nil, &load.Unreachable{Reason: err}
	}
	defer func() { err = errors.Join(err, broker.Stop()) }()
	if err := o.checkEmpty(ctx, &w); err != nil {
		return nil, nil, err
	}
	var meter load.Meter
	if broker.Meter != nil {
		meter = broker.Meter
	}
	m := load.Measurement{Workload: w, Address: broker.Address, Others: broker.Others(), Meter: meter, Patience: o.patience, Ticks: ticks}
	m.StreamHost = cmp.Or(o.protocol.streamHost, broker.StreamHost)
	m.Timeline = o.search.bound == 0 && o.output.folder != "" || w.Existing != nil && w.Existing.Watched != nil
	if results, err = m.Run(ctx); w.Instances > 0 && len(results) > 0 {
		part = m.Part(results[0], err)
	}
	return results, part, err
}
