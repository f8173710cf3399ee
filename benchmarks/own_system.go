package benchmarks

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

// notForExisting are the flags that declare something, or need to know where messages go.
var notForExisting = []string{
	"queues", "queue-name", "queue-arg", "idle-queues", "exchange", "bindings", "idle-bindings", "binding-key", "backlog", "prefill", "workload", "find-limit",
	"stop-reading",
}

// existingFlags name the user's own topology.
type existingFlags struct {
	load.Existing
	flags *pflag.FlagSet
}

func (e *existingFlags) declare(flags *pflag.FlagSet) {
	e.flags = flags
	flags.StringVar(&e.Exchange, "to-exchange", "", "publish to this existing `exchange`, and declare and delete nothing; '' is the default exchange")
	flags.StringArrayVar(&e.Queues, "from-queue", nil, "consume from this existing `queue`, and declare and delete nothing; can be repeated")
	flags.StringArrayVar(&e.Watched, "watch-queue", nil, "with --to-exchange, count the ready messages of this existing `queue` as backlog; can be repeated")
}

func (e *existingFlags) given() bool { return e.flags.Changed("to-exchange") || e.Queues != nil }

func (e *existingFlags) check() error {
	given, publishes := e.flags.Changed, e.flags.Changed("to-exchange")
	unfit := slices.IndexFunc(notForExisting, given)
	switch {
	case !publishes && e.Watched != nil:
		return errors.New("--watch-queue requires --to-exchange")
	case !e.given():
	case !given("url"):
		return errors.New("--to-exchange and --from-queue require --url")
	case unfit >= 0:
		return fmt.Errorf("--%s cannot be used with --to-exchange or --from-queue", notForExisting[unfit])
	case publishes && given("consume-only") || e.Queues != nil && given("publish-only"):
		return errors.New("leave out --to-exchange to only consume, or --from-queue to only publish")
	case slices.ContainsFunc(slices.Concat(e.Queues, e.Watched), func(name string) bool { return name == "" || len(name) > maxName }), len(e.Exchange) > maxName:
		return fmt.Errorf("the name of a queue must have 1 to %d bytes, and that of an exchange at most as many", maxName)
	}
	return nil
}

// maxName is AMQP's limit for names and routing keys.
const maxName = 255

func (e *existingFlags) apply(w *load.Workload) {
	if e.given() {
		w.UseExisting(e.Existing, e.flags.Changed("to-exchange"))
	}
}
