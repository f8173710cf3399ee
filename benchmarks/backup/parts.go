package main

import (
	"context"
	"fmt"
	"os/exec"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
)

func (b *bench) reportRisk(atRisk time.Duration, under string) {
	b.Target(atRisk <= 10*time.Second, "at most %.1f s were at risk under %s; the target is 10", atRisk.Seconds(), under)
}

func (b *bench) paced(ctx context.Context) error {
	w := w3(0)
	w.Rate, w.Duration = b.rate, b.pacedTime
	s, err := b.sample(ctx, w, true)
	if err == nil {
		b.reportRisk(s.atRisk, fmt.Sprintf("%d messages/s", b.rate))
	}
	return err
}

func (b *bench) cost(ctx context.Context, w load.Workload) (err error) {
	b.Table(fmt.Sprintf("%s, until %d messages are shipped: without / with a backup", w.ID, b.messages),
		"round", "CPU µs per message", "peak MiB without mapped files", "peak MiB with them", "seconds at risk")
	var ratios []float64
	var added []int64
	var atRisk time.Duration
	for round := range b.rounds {
		var pair [2]sample
		for _, i := range []int{round % 2, 1 - round%2} { // neither side is always first
			if pair[i], err = b.sample(ctx, w, i == 1); err != nil {
				return err
			}
		}
		without, with, millions := pair[0], pair[1], float64(b.messages)/1e6
		b.Row(fmt.Sprint(round+1), fmt.Sprintf("%.2f / %.2f", without.CPU.Seconds()/millions, with.CPU.Seconds()/millions),
			fmt.Sprintf("%d / %d", without.PeakAnon>>20, with.PeakAnon>>20), fmt.Sprintf("%d / %d", without.PeakRSS>>20, with.PeakRSS>>20),
			fmt.Sprintf("%.1f", with.atRisk.Seconds()))
		ratios, added = append(ratios, with.CPU.Seconds()/without.CPU.Seconds()), append(added, with.PeakAnon-without.PeakAnon)
		atRisk = max(atRisk, with.atRisk)
	}
	ratio, memory := scorecard.Percentile(ratios, 50), scorecard.Percentile(added, 50)
	b.Target(ratio <= 1.5, "%.2f times the CPU time in the median round; the target is 1.5", ratio)
	b.Target(memory <= 64<<20, "%d MiB more without mapped files in the median round; the target is 64", memory>>20)
	b.reportRisk(atRisk, w.ID)
	return nil
}

// restore times the whole command for a backlog that was published after the base, so that every message is replayed from a chunk.
func (b *bench) restore(ctx context.Context) error {
	w := w3JSON(b.messages)
	w.Mode, w.QueueName = load.ModePublish, "backlog"
	return b.withBroker(ctx, true, func(n *broker) error {
		if err := n.run(ctx, w); err != nil {
			return err
		}
		n.Kill()
		began := time.Now()
		out, err := exec.CommandContext(ctx, b.millrace, "restore", n.target, "--data", n.Dir+"-restored").CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		seconds, megabytes := time.Since(began).Seconds(), float64(b.messages)*float64(w.Size.Mean())/1e6
		fmt.Fprintf(b.Out, "\n%s", out)
		b.Target(megabytes/seconds >= 100, "%.0f MB of JSON were restored at %.0f MB/s; the target is 100", megabytes, megabytes/seconds)
		return nil
	})
}
