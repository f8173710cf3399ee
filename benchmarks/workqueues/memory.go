package main

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

// maxMemory is the target for the broker's peak memory, including mapped files.
const maxMemory = 200 << 20

// memory fills a queue, and reports the broker's peak memory meanwhile.
func (b *bench) memory(ctx context.Context) error {
	groups := b.backlog / 10
	b.Table("Peak memory of the broker", "queue", "messages", "MiB", "without mapped files")
	var missed []string
	for _, row := range []struct {
		name     string
		messages int
		use      feature
	}{
		{"ordinary messages", b.backlog, func(*load.Workload) {}},
		{"scheduled, after a day", b.backlog, delayed(24*time.Hour, 24*time.Hour)},
		{"scheduled, at random within 30 days", b.backlog, delayed(time.Hour, 30*24*time.Hour)},
		{"ids in the deduplication window, messages queued", b.backlog, deduplicatedByID},
		{"ids in the deduplication window, messages consumed", b.backlog, func(w *load.Workload) {
			deduplicatedByID(w)
			w.Mode = load.ModeFlow
		}},
		{"groups of two messages, then drained", 2 * groups, func(w *load.Workload) {
			grouped(groups)(w)
			w.Mode = load.ModeBacklog
		}},
	} {
		if !b.wanted(row.name) {
			continue
		}
		w := backlog("jobs", row.messages)
		row.use(&w)
		result, err := b.runAlone(ctx, w)
		if err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		b.Row(row.name, fmt.Sprint(row.messages), mebibytes(result.Broker.PeakRSS), mebibytes(result.Broker.PeakAnon))
		if result.Broker.PeakRSS > maxMemory {
			missed = append(missed, row.name)
		}
	}
	b.noneMissed("at most "+mebibytes(maxMemory)+" MiB", missed)
	return nil
}

func mebibytes(n int64) string { return fmt.Sprintf("%.0f", float64(n)/(1<<20)) }
