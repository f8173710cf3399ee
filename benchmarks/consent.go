package benchmarks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/suite"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// mostListed keeps the question on one screen.
const mostListed = 15

// consent protects the queues that were on a broker before the run.
type consent struct {
	yes, dryRun bool
	streamHost  string // of --stream-address
}

func (k *consent) declare(flags *pflag.FlagSet) {
	flags.BoolVarP(&k.yes, "yes", "y", false, "delete or drain existing queues without asking")
	flags.BoolVar(&k.dryRun, "dry-run", false, "only list the existing queues that the run would delete or drain")
}

// obtain reports whether the run may begin. It asks once for all brokers and workloads, so that a no leaves everything as it was.
func (k *consent) obtain(ctx context.Context, c *cobra.Command, brokers []contender.Contender, workloads []load.Workload) (bool, error) {
	if !k.dryRun && k.yes {
		return true, nil
	}
	lines, err := k.endangered(ctx, brokers, workloads)
	switch {
	case err != nil:
		return false, err
	case len(lines) == 0 && k.dryRun:
		_, err = fmt.Fprintln(c.OutOrStdout(), "The run would not delete or drain any existing queue.")
		return false, err
	case len(lines) == 0:
		return true, nil
	case len(lines) > mostListed && !k.dryRun:
		lines = append(lines[:mostListed], fmt.Sprintf("  and %d more, which --dry-run lists\n", len(lines)-mostListed))
	}
	list := "The run would:\n" + strings.Join(lines, "")
	if k.dryRun {
		_, err = fmt.Fprint(c.OutOrStdout(), list)
		return false, err
	}
	if !command.Interactive(c) {
		fmt.Fprint(c.ErrOrStderr(), list)
		return false, errors.New("nothing was changed; pass --yes to allow that")
	}
	err = command.Confirm(ctx, c, list+"Discard these messages?", errors.New("nothing was changed"))
	return err == nil, err
}

// endangered describes each existing queue that the workloads would delete or drain.
func (k *consent) endangered(ctx context.Context, brokers []contender.Contender, workloads []load.Workload) (lines []string, err error) {
	for _, b := range brokers {
		if b.Started() {
			continue
		}
		err = errors.Join(err, onAnyNode(ctx, b, func(a client.Address) error {
			queues, err := load.QueuesAtRisk(ctx, a, workloads)
			for _, q := range queues {
				verb := "delete"
				if q.Drained {
					verb = "drain"
				}
				lines = append(lines, fmt.Sprintf("  %s queue %s at %s, which has %s and %s\n",
					verb, terminal.Safe(q.Name), a.Host, units.Count(q.Ready, "ready message"), units.Count(q.Consumers, "consumer")))
			}
			return err
		}))
		partitions, fault := k.endangeredPartitions(ctx, b, workloads)
		lines, err = append(lines, partitions...), errors.Join(err, fault)
	}
	return lines, err
}

// endangeredPartitions does the same for the super streams of a running broker.
func (k *consent) endangeredPartitions(ctx context.Context, b contender.Contender, workloads []load.Workload) (lines []string, err error) {
	running, err := b.Start(ctx, contender.Settings{})
	for i := 0; i < len(workloads) && err == nil; i++ {
		m := load.Measurement{Workload: workloads[i], Address: running.Address, Others: running.Others(), StreamHost: cmp.Or(k.streamHost, running.StreamHost)}
		var streams []load.QueueAtRisk
		streams, err = m.PartitionsAtRisk(ctx)
		for _, s := range streams {
			lines = append(lines, fmt.Sprintf("  delete stream %s at %s, which has %s\n", terminal.Safe(s.Name), m.Address.Host, units.Count(s.Ready, "message")))
		}
	}
	return lines, err
}

// onAnyNode calls ask with the addresses of a running broker, until one can be reached.
func onAnyNode(ctx context.Context, b contender.Contender, ask func(client.Address) error) error {
	running, err := b.Start(ctx, contender.Settings{})
	if err != nil {
		return err
	}
	for _, a := range append([]client.Address{running.Address}, running.Others()...) {
		err = ask(a)
		if _, down := errors.AsType[*load.Unreachable](err); !down {
			break
		}
	}
	return err
}

// workloadsOf lists the workloads of a suite, including those of its neighbours, which run without a terminal.
func workloadsOf(cfg suite.Config) (all []load.Workload, err error) {
	cases, err := cfg.Cases()
	for _, c := range cases {
		all = append(all, c.Workload)
		if c.Beside != nil {
			flags := pflag.NewFlagSet("neighbour", pflag.ContinueOnError)
			resolve, _ := declareOptions(flags)
			parseErr := flags.Parse(append([]string{"--url", "amqp://unused.invalid"}, c.Beside.Flags...))
			o, resolveErr := resolve()
			o.isolate()
			all, err = append(all, o.workloads...), errors.Join(err, parseErr, resolveErr)
		}
	}
	return all, err
}
