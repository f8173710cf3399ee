package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
)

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

// cpu compares each feature with W3.
func (b *bench) cpu(ctx context.Context) error {
	b.Table("Broker CPU time per message; medians", "feature", "W3 µs", "µs", "ratio", "range")
	var missed []string
	for _, row := range cpuRows {
		if !b.wanted(row.name) {
			continue
		}
		w := w3(b.messages)
		row.use(&w)
		ratio, err := b.compare(ctx, row.name, func() (float64, error) { return b.cost(ctx, w) })
		if err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		if ratio > maxRatio {
			missed = append(missed, row.name)
		}
	}
	b.noneMissed(fmt.Sprintf("at most %g times W3's CPU time", maxRatio), missed)
	return nil
}

// compare measures W3 and another cost in pairs of runs, one after the other. The order within a pair alternates. It prints a row, and
// returns the median of the ratios.
func (b *bench) compare(ctx context.Context, name string, other func() (float64, error)) (float64, error) {
	pair := [2]func() (float64, error){func() (float64, error) { return b.cost(ctx, w3(b.messages)) }, other}
	var costs [2][]float64
	var ratios []float64
	for round := range b.rounds {
		for _, side := range []int{round % 2, 1 - round%2} {
			cost, err := pair[side]()
			if err != nil {
				return 0, err
			}
			costs[side] = append(costs[side], cost)
		}
		ratios = append(ratios, costs[1][round]/costs[0][round])
	}
	b.Row(name, median(costs[0]), median(costs[1]), median(ratios), fmt.Sprintf("%.2f to %.2f", slices.Min(ratios), slices.Max(ratios)))
	return scorecard.Percentile(ratios, 50), nil
}

// cost returns the broker's CPU time per message of a workload, in µs.
func (b *bench) cost(ctx context.Context, w load.Workload) (float64, error) {
	result, err := b.runAlone(ctx, w)
	if err != nil {
		return 0, err
	}
	return result.PerMessage(result.Broker.CPU), nil
}

func median(values []float64) string { return fmt.Sprintf("%.2f", scorecard.Percentile(values, 50)) }
