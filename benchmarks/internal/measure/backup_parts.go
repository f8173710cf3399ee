package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
)

// backup measures a continuous backup. W3's bodies are all alike and shrink to almost nothing, so it also sends varied JSON orders.
func (b *bench) backup(ctx context.Context) error {
	b.Table(fmt.Sprintf("Costs are medians of %d paired rounds of %d messages", b.rounds, b.messages), "", cmp.Or(b.to, "folder on the same disk"))
	return errors.Join(b.paced(ctx), b.backupCost(ctx, w3(b.messages)), b.backupCost(ctx, w3JSON(b.messages)), b.restore(ctx))
}

func (b *bench) reportRisk(atRisk time.Duration, under string) {
	b.Row("oldest record not uploaded, under "+under, fmt.Sprintf("%.1f s", atRisk.Seconds()))
	b.Target(atRisk <= 10*time.Second, "at most %.1f s were at risk under %s; the target is 10", atRisk.Seconds(), under)
}

func (b *bench) paced(ctx context.Context) error {
	w := w3(0)
	w.Rate, w.Duration = b.rate, b.pacedTime
	s, err := b.backupSample(ctx, w, true)
	if err == nil {
		b.reportRisk(s.atRisk, fmt.Sprintf("%d messages/s", b.rate))
	}
	return err
}

func (b *bench) backupCost(ctx context.Context, w load.Workload) (err error) {
	var ratios []float64
	var added []int64
	var atRisk time.Duration
	for round := range b.rounds {
		var pair [2]backupSample
		for _, i := range []int{round % 2, 1 - round%2} { // neither side is always first
			if pair[i], err = b.backupSample(ctx, w, i == 1); err != nil {
				return err
			}
		}
		without, with := pair[0], pair[1]
		ratios, added = append(ratios, with.CPU.Seconds()/without.CPU.Seconds()), append(added, with.PeakAnon-without.PeakAnon)
		atRisk = max(atRisk, with.atRisk)
	}
	ratio, memory := scorecard.Percentile(ratios, 50), scorecard.Percentile(added, 50)
	b.Row("CPU time of "+w.ID+", relative to no backup", fmt.Sprintf("%.2f", ratio))
	b.Row("added memory, without mapped log files", mebibytes(memory)+" MiB")
	b.Target(ratio <= 1.5, "%.2f times the CPU time in the median round; the target is 1.5", ratio)
	b.Target(memory <= 64<<20, "%d MiB more without mapped files in the median round; the target is 64", memory>>20)
	b.reportRisk(atRisk, w.ID)
	return nil
}

// restore times the whole command for a backlog that was published after the base, so that every message is replayed from a chunk.
func (b *bench) restore(ctx context.Context) error {
	w := w3JSON(b.messages)
	w.Mode, w.QueueName = load.ModePublish, "backlog"
	return b.withShipper(ctx, true, func(n *shipper) error {
		if err := n.run(ctx, w); err != nil {
			return err
		}
		began := time.Now()
		out, err := exec.CommandContext(ctx, b.millrace, "restore", n.target, "--data", filepath.Join(b.folder.Path, "restored")).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		seconds, megabytes := time.Since(began).Seconds(), float64(b.messages)*float64(w.Size.Mean())/1e6
		b.Row(fmt.Sprintf("restore of a %.0f MB JSON backlog from chunks", megabytes), fmt.Sprintf("%.0f MB/s", megabytes/seconds))
		b.Target(megabytes/seconds >= 100, "%.0f MB of JSON were restored at %.0f MB/s; the target is 100", megabytes, megabytes/seconds)
		return nil
	})
}
