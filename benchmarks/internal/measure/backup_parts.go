package measure

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
)

// backupBench measures a continuous backup and its restore.
type backupBench struct {
	to        string
	rate      int
	pacedTime time.Duration
}

func newBackupBench(flags *flag.FlagSet) *backupBench {
	b := &backupBench{}
	flags.StringVar(&b.to, "to", "", "back up below this s3://bucket/prefix or folder, instead of a temporary folder")
	flags.IntVar(&b.rate, "rate", 200, "backup: messages per second; at a low rate, no chunk fills before it is due")
	flags.DurationVar(&b.pacedTime, "paced-time", 12*time.Second, "backup: duration of the paced load")
	return b
}

// measure reports the risk, the cost and the speed of a restore. W3's bodies are all alike and shrink to almost nothing, so it also sends varied JSON orders.
func (b *backupBench) measure(ctx context.Context, t *trial) error {
	t.sheet.Table(fmt.Sprintf("Costs are medians of %d paired rounds of %d messages", t.flags.rounds, t.flags.messages), "", cmp.Or(b.to, "folder on the same disk"))
	return errors.Join(b.paced(ctx, t), b.cost(ctx, t, w3(t.flags.messages)), b.cost(ctx, t, w3JSON(t.flags.messages)), b.restore(ctx, t))
}

func reportRisk(t *trial, atRisk time.Duration, under string) {
	t.sheet.Row("oldest record not uploaded, under "+under, fmt.Sprintf("%.1f s", atRisk.Seconds()))
	t.sheet.Target(atRisk <= 10*time.Second, "at most %.1f s were at risk under %s; the target is 10", atRisk.Seconds(), under)
}

func (b *backupBench) paced(ctx context.Context, t *trial) error {
	w := w3(0)
	w.Rate, w.Duration = b.rate, b.pacedTime
	s, err := b.sample(ctx, t, w, true)
	if err == nil {
		reportRisk(t, s.atRisk, fmt.Sprintf("%d messages/s", b.rate))
	}
	return err
}

func (b *backupBench) cost(ctx context.Context, t *trial, w load.Workload) (err error) {
	var ratios []float64
	var added []int64
	var atRisk time.Duration
	for round := range t.flags.rounds {
		var pair [2]backupSample
		for _, i := range []int{round % 2, 1 - round%2} { // neither side is always first
			if pair[i], err = b.sample(ctx, t, w, i == 1); err != nil {
				return err
			}
		}
		without, with := pair[0], pair[1]
		ratios, added = append(ratios, with.CPU.Seconds()/without.CPU.Seconds()), append(added, with.PeakAnon-without.PeakAnon)
		atRisk = max(atRisk, with.atRisk)
	}
	ratio, memory := scorecard.Percentile(ratios, 50), scorecard.Percentile(added, 50)
	t.sheet.Row("CPU time of "+w.ID+", relative to no backup", fmt.Sprintf("%.2f", ratio))
	t.sheet.Row("added memory, without mapped log files", mebibytes(memory)+" MiB")
	t.sheet.Target(ratio <= 1.5, "%.2f times the CPU time in the median round; the target is 1.5", ratio)
	t.sheet.Target(memory <= 64<<20, "%d MiB more without mapped files in the median round; the target is 64", memory>>20)
	reportRisk(t, atRisk, w.ID)
	return nil
}

// restore times the whole command for a backlog that was published after the base, so that every message is replayed from a chunk.
func (b *backupBench) restore(ctx context.Context, t *trial) error {
	w := w3JSON(t.flags.messages)
	w.Mode, w.QueueName = load.ModePublish, "backlog"
	return b.withShipper(ctx, t, true, func(n *shipper) error {
		if err := n.run(ctx, w); err != nil {
			return err
		}
		began := time.Now()
		out, err := exec.CommandContext(ctx, t.brokers.millrace, "restore", n.target, "--data", filepath.Join(t.folder.Path, "restored")).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		seconds, megabytes := time.Since(began).Seconds(), float64(t.flags.messages)*float64(w.Size.Mean())/1e6
		t.sheet.Row(fmt.Sprintf("restore of a %.0f MB JSON backlog from chunks", megabytes), fmt.Sprintf("%.0f MB/s", megabytes/seconds))
		t.sheet.Target(megabytes/seconds >= 100, "%.0f MB of JSON were restored at %.0f MB/s; the target is 100", megabytes, megabytes/seconds)
		return nil
	})
}
