package measure

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// spinVariable holds a duration, for which this program then only keeps a CPU busy.
const spinVariable = "MILLRACE_BENCH_SPIN"

func spin(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; {
	}
}

// elections counts the terms that begin under full load, while one other process for each CPU computes.
func (b *bench) elections(ctx context.Context) error {
	return b.withCluster(ctx, nil, func(c *cluster, leader *proc.Node) error {
		first, err := leader.Status(ctx)
		if err != nil {
			return err
		}
		self, err := os.Executable()
		if err != nil {
			return err
		}
		for range runtime.NumCPU() {
			cmd := exec.Command(self)
			cmd.Env = append(os.Environ(), spinVariable+"="+b.loadTime.String())
			workIn(c.folder)(cmd)
			p, err := proc.Start(cmd)
			if err != nil {
				return err
			}
			defer p.Kill()
		}
		began := time.Now()
		messages, last, err := b.loadUntil(ctx, c, leader, began.Add(b.loadTime))
		if err != nil {
			return err
		}
		took, elections := time.Since(began), last-first.Term
		b.Table(fmt.Sprintf("Full load beside %d processes that only compute", runtime.NumCPU()), "duration", "messages/s", "elections")
		b.Row(took.Round(time.Second).String(), fmt.Sprintf("%.0f", float64(messages)/took.Seconds()), fmt.Sprint(elections))
		b.Target(elections == 0, "%d elections; the target is none", elections)
		return nil
	})
}

// loadUntil runs the full load until end, and returns the number of confirmed messages and the last term. It works in short runs, each
// of which ends with an empty queue. That bounds the disk space even if the consumer is slower than the publisher.
func (b *bench) loadUntil(ctx context.Context, c *cluster, leader *proc.Node, end time.Time) (messages, term uint64, err error) {
	view, err := leader.Status(ctx)
	for err == nil && time.Now().Before(end) {
		w, before := confirmed(), view.Term
		w.Duration = max(min(10*time.Second, time.Until(end)), time.Millisecond)
		result, loadErr := runLoad(ctx, w, asGuest(leader.AMQP), nil)
		messages += result.Published
		if leader, err = c.nodes.AwaitReady(ctx); err == nil {
			view, err = leader.Status(ctx)
		}
		if err != nil || view.Term == before { // only an election excuses a failed run
			err = errors.Join(err, loadErr)
		}
		fmt.Fprintf(b.progress, "%v left: %.0f messages/s, term %d\n", max(0, time.Until(end).Round(time.Second)), result.PublishRate(), view.Term)
	}
	return messages, view.Term, err
}

// idle measures the CPU time of a cluster without clients.
func (b *bench) idle(ctx context.Context) error {
	return b.withCluster(ctx, nil, func(c *cluster, leader *proc.Node) error {
		if err := lab.Sleep(ctx, 2*time.Second); err != nil { // for the work that follows a start
			return err
		}
		m := newMeters(c.leaderFirst(leader).Processes())
		if err := m.Begin(); err != nil {
			return err
		}
		interrupted := lab.Sleep(ctx, b.idleTime)
		if _, err := m.End(); err != nil || interrupted != nil {
			return errors.Join(interrupted, err)
		}
		cells, most := []string{b.idleTime.String()}, 0.0
		for _, used := range m.cpu {
			percent := 100 * used.Seconds() / b.idleTime.Seconds()
			cells, most = append(cells, fmt.Sprintf("%.2f %%", percent)), max(most, percent)
		}
		b.Table("Share of one CPU that an idle node uses", "duration", "leader", "follower 1", "follower 2")
		b.Row(cells...)
		b.Target(most < 1, "the busiest node uses %.2f %%; the target is under 1 %%", most)
		return nil
	})
}

const (
	idleGroupCount = 16
	// maxIdlePercent is the share of a CPU that a node may use for that many groups.
	maxIdlePercent = 2
)

// idleCost is what the nodes of a cluster without clients use.
type idleCost struct {
	percent      []float64 // of a CPU, for each node
	memory, disk int64     // bytes, the mean of the nodes
}

// idleGroups compares a cluster without clients that has one group with one that has many.
func (b *bench) idleGroups(ctx context.Context) error {
	counts := []int{1, idleGroupCount}
	costs := make([]idleCost, len(counts))
	for i, groups := range counts {
		err := b.withNodes(3, []string{"--cluster-groups", fmt.Sprint(groups), "--cluster-rebalance-after", "2s"}, func(c *cluster) (err error) {
			if groups == 1 {
				_, err = c.nodes.AwaitReady(ctx)
			} else {
				_, err = c.awaitSettled(ctx, groups)
			}
			if err == nil {
				costs[i], err = b.measureIdle(ctx, c)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("%d groups: %w", groups, err)
		}
	}
	b.Table(fmt.Sprintf("What each of three nodes uses in %v without clients", b.idleTime), "groups", "share of one CPU", "memory in MiB", "disk in MiB")
	for i, cost := range costs {
		var shares []string
		for _, percent := range cost.percent {
			shares = append(shares, fmt.Sprintf("%.2f %%", percent))
		}
		b.Row(fmt.Sprint(counts[i]), strings.Join(shares, ", "), fmt.Sprint(cost.memory>>20), fmt.Sprint(cost.disk>>20))
	}
	most := slices.Max(costs[1].percent)
	b.Target(most < maxIdlePercent, "with %d groups the busiest node uses %.2f %%; the target is under %d %%", idleGroupCount, most, maxIdlePercent)
	return nil
}

func (b *bench) measureIdle(ctx context.Context, c *cluster) (cost idleCost, err error) {
	if err := lab.Sleep(ctx, 10*time.Second); err != nil { // for the checkpoints that follow a start
		return cost, err
	}
	m := newMeters(c.nodes.Processes())
	if err := m.Begin(); err != nil {
		return cost, err
	}
	interrupted := lab.Sleep(ctx, b.idleTime)
	if _, err := m.End(); err != nil || interrupted != nil {
		return cost, errors.Join(interrupted, err)
	}
	for i, n := range c.nodes {
		memory, memoryErr := m.each[i].Resident()
		disk, diskErr := allocatedBytes(n.Dir)
		if err := errors.Join(n.Process.CheckRunning(), memoryErr, diskErr); err != nil {
			return cost, err
		}
		cost.percent = append(cost.percent, 100*m.cpu[i].Seconds()/b.idleTime.Seconds())
		cost.memory += memory / int64(len(c.nodes))
		cost.disk += disk / int64(len(c.nodes))
	}
	return cost, nil
}

// allocatedBytes returns the disk space of a folder, including the blocks that are only reserved.
func allocatedBytes(folder string) (sum int64, err error) {
	err = filepath.Walk(folder, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			sum += 512 * info.Sys().(*syscall.Stat_t).Blocks
		}
		return err
	})
	return sum, err
}
