package measure

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/server/amqp"
)

// feature changes a workload so that it uses something.
type feature func(*load.Workload)

// delayed schedules each message after a delay from least to most.
func delayed(least, most time.Duration) feature {
	return func(w *load.Workload) {
		choices := uint64((most - least).Milliseconds() + 1)
		w.Unordered = choices > 1
		w.Label = &load.Label{Header: "x-opt-delivery-delay", Numeric: true, Value: func(n uint64) uint64 {
			return uint64(least.Milliseconds()) + scatter(n)%choices
		}}
	}
}

// retried rejects every nth message once.
func retried(nth int) feature {
	return func(w *load.Workload) {
		w.Arguments, w.RejectEvery, w.Unordered = amqp.Table{"x-retry-delays": "100ms,1s"}, nth, true
	}
}

func deduplicatedByHeader(w *load.Workload) {
	w.Arguments = amqp.Table{"x-message-deduplication": true, "x-cache-size": int64(100_000)}
	w.Label = &load.Label{Header: "x-deduplication-header", Value: scatter}
}

func deduplicatedByID(w *load.Workload) {
	w.Arguments, w.Label = amqp.Table{"x-deduplicate-ids": "1h"}, &load.Label{Value: scatter}
}

func deduplicatedBySequence(w *load.Workload) {
	w.Headers = amqp.Table{"x-producer": "bench"}
	w.Label = &load.Label{Header: "x-sequence", Numeric: true, Value: func(n uint64) uint64 { return n + 1 }}
}

// grouped gives the messages to a number of groups in turn.
func grouped(groups int) feature {
	return func(w *load.Workload) {
		w.Arguments, w.Label = amqp.Table{"x-message-groups": true}, cycle("x-group-id", groups)
		w.Unordered, w.AckAfterRead = true, true
	}
}

// selected gives the consumer a selector that every message matches.
func selected(w *load.Workload) {
	w.Headers = amqp.Table{"color": "red", "weight": int64(12)}
	w.ConsumerArguments = amqp.Table{"x-selector": "color = 'red' AND weight > 10"}
}

// routedBySelector publishes to an exchange in which each message matches one of the bindings.
func routedBySelector(bindings int) feature {
	return func(w *load.Workload) { w.Exchange, w.Bindings = load.ExchangeSelector, bindings }
}

// lastValueKept gives each message its own key, so that all are delivered.
func lastValueKept(w *load.Workload) {
	w.Arguments, w.Label = amqp.Table{"x-last-value-key": "key"}, &load.Label{Header: "key", Value: scatter}
}

// lastValueReplaced has no consumer, so that each message replaces an older one.
func lastValueReplaced(w *load.Workload) {
	w.Arguments, w.Label, w.Mode = amqp.Table{"x-last-value-key": "key"}, cycle("key", 10_000), load.ModePublish
}

// maxRatio is the target for a feature's CPU time per message, as a multiple of W3's.
const maxRatio = 1.5

var cpuRows = []struct {
	name string
	use  feature
}{
	{"scheduled, after 100 ms", delayed(100*time.Millisecond, 100*time.Millisecond)},
	{"scheduled, at random within 1 s", delayed(time.Millisecond, time.Second)},
	{"retry, 1 message in 10", retried(10)},
	{"deduplication by header", deduplicatedByHeader},
	{"deduplication by message id", deduplicatedByID},
	{"deduplication by sequence", deduplicatedBySequence},
	{"groups, 100,000", grouped(100_000)},
	{"groups, 1,000", grouped(1000)},
	{"consumer selector", selected},
	{"selector exchange, 10 bindings", routedBySelector(10)},
	{"last value, all delivered", lastValueKept},
	{"last value, all replaced", lastValueReplaced},
}

// measureCPU compares each feature with W3.
func measureCPU(ctx context.Context, t *trial) error {
	t.sheet.Table(fmt.Sprintf("Medians of %d pairs of runs", t.flags.rounds), "feature", "CPU time, as a multiple of W3's", "range")
	var missed []string
	for _, row := range cpuRows {
		if !t.flags.wanted(row.name) {
			continue
		}
		w := w3(t.flags.messages)
		row.use(&w)
		ratio, err := compareWithW3(ctx, t, row.name, func() (float64, error) { return cpuPerMessage(ctx, t, w) })
		if err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		if ratio > maxRatio {
			missed = append(missed, row.name)
		}
	}
	t.sheet.noneMissed(fmt.Sprintf("at most %g times W3's CPU time", maxRatio), missed)
	return nil
}

// compareWithW3 measures W3 and another cost in pairs of runs, one after the other. The order within a pair alternates. It prints a row, and
// returns the median of the ratios.
func compareWithW3(ctx context.Context, t *trial, name string, other func() (float64, error)) (float64, error) {
	pair := [2]func() (float64, error){func() (float64, error) { return cpuPerMessage(ctx, t, w3(t.flags.messages)) }, other}
	var costs [2][]float64
	var ratios []float64
	for round := range t.flags.rounds {
		for _, side := range []int{round % 2, 1 - round%2} {
			cost, err := pair[side]()
			if err != nil {
				return 0, err
			}
			costs[side] = append(costs[side], cost)
		}
		ratios = append(ratios, costs[1][round]/costs[0][round])
	}
	t.sheet.Row(name, median(ratios), fmt.Sprintf("%.2f to %.2f", slices.Min(ratios), slices.Max(ratios)))
	return scorecard.Percentile(ratios, 50), nil
}

// cpuPerMessage returns the broker's CPU time per message of a workload, in µs.
func cpuPerMessage(ctx context.Context, t *trial, w load.Workload) (float64, error) {
	result, err := t.brokers.runAlone(ctx, w)
	if err != nil {
		return 0, err
	}
	return result.PerMessage(result.Broker.CPU), nil
}

func median(values []float64) string { return fmt.Sprintf("%.2f", scorecard.Percentile(values, 50)) }

// maxMemory is the target for the broker's peak memory, including mapped files.
const maxMemory = 200 << 20

// backlogBench measures the features of work queues on a long queue.
type backlogBench struct {
	messages int
	watch    time.Duration
}

func newBacklogBench(flags *flag.FlagSet) *backlogBench {
	b := &backlogBench{}
	flags.IntVar(&b.messages, "backlog", 10_000_000, "memory, due, selector: messages in the queue")
	flags.DurationVar(&b.watch, "watch", 10*time.Second, "due, selector: how long delays are measured")
	return b
}

func (b *backlogBench) validate() error {
	if b.messages < leastBacklog {
		return fmt.Errorf("-backlog must be at least %d", leastBacklog)
	}
	return nil
}

// measureMemory fills a queue, and reports the broker's peak memory meanwhile.
func (b *backlogBench) measureMemory(ctx context.Context, t *trial) error {
	groups := b.messages / 10
	t.sheet.Table("Peak memory of the broker", "queue", "messages", "MiB", "without mapped files")
	var missed []string
	for _, row := range []struct {
		name     string
		messages int
		use      feature
	}{
		{"ordinary messages", b.messages, func(*load.Workload) {}},
		{"scheduled, after a day", b.messages, delayed(24*time.Hour, 24*time.Hour)},
		{"scheduled, at random within 30 days", b.messages, delayed(time.Hour, 30*24*time.Hour)},
		{"ids in the deduplication window, messages queued", b.messages, deduplicatedByID},
		{"ids in the deduplication window, messages consumed", b.messages, func(w *load.Workload) {
			deduplicatedByID(w)
			w.Mode = load.ModeFlow
		}},
		{"groups of two messages, then drained", 2 * groups, func(w *load.Workload) {
			grouped(groups)(w)
			w.Mode = load.ModeBacklog
		}},
	} {
		if !t.flags.wanted(row.name) {
			continue
		}
		w := backlog("jobs", row.messages)
		row.use(&w)
		result, err := t.brokers.runAlone(ctx, w)
		if err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		t.sheet.Row(row.name, fmt.Sprint(row.messages), mebibytes(result.Broker.PeakRSS), mebibytes(result.Broker.PeakAnon))
		if result.Broker.PeakRSS > maxMemory {
			missed = append(missed, row.name)
		}
	}
	t.sheet.noneMissed("at most "+mebibytes(maxMemory)+" MiB", missed)
	return nil
}

func mebibytes(n int64) string { return fmt.Sprintf("%.0f", float64(n)/(1<<20)) }
