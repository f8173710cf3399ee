package measure

import (
	"context"
	"errors"
	"flag"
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

// electionBench checks that a busy cluster keeps its leader.
type electionBench struct {
	duration time.Duration
}

func newElectionBench(flags *flag.FlagSet) *electionBench {
	b := &electionBench{}
	flags.DurationVar(&b.duration, "load-time", 10*time.Minute, "elections: duration of the load")
	return b
}

// measure counts the terms that begin under full load, while one other process for each CPU computes.
func (b *electionBench) measure(ctx context.Context, t *trial) error {
	return t.brokers.withCluster(ctx, nil, func(c *cluster, leader *proc.Node) error {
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
			cmd.Env = append(os.Environ(), spinVariable+"="+b.duration.String())
			workIn(c.folder)(cmd)
			p, err := proc.Start(cmd)
			if err != nil {
				return err
			}
			defer p.Kill()
		}
		began := time.Now()
		messages, last, err := loadUntil(ctx, t, c, leader, began.Add(b.duration))
		if err != nil {
			return err
		}
		took, elections := time.Since(began), last-first.Term
		t.sheet.Table(fmt.Sprintf("Full load beside %d processes that only compute", runtime.NumCPU()), "duration", "messages/s", "elections")
		t.sheet.Row(took.Round(time.Second).String(), fmt.Sprintf("%.0f", float64(messages)/took.Seconds()), fmt.Sprint(elections))
		t.sheet.Target(elections == 0, "%d elections; the target is none", elections)
		return nil
	})
}

// loadUntil runs the full load until end, and returns the number of confirmed messages and the last term. It works in short runs, each
// of which ends with an empty queue. That bounds the disk space even if the consumer is slower than the publisher.
func loadUntil(ctx context.Context, t *trial, c *cluster, leader *proc.Node, end time.Time) (messages, term uint64, err error) {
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
		fmt.Fprintf(t.progress, "%v left: %.0f messages/s, term %d\n", max(0, time.Until(end).Round(time.Second)), result.PublishRate(), view.Term)
	}
	return messages, view.Term, err
}

// idleBench measures clusters without clients.
type idleBench struct {
	duration time.Duration
}

func newIdleBench(flags *flag.FlagSet) *idleBench {
	b := &idleBench{}
	flags.DurationVar(&b.duration, "idle-time", time.Minute, "idle, idle-groups: duration of the measurement")
	return b
}

// measure reports the CPU time of a cluster without clients.
func (b *idleBench) measure(ctx context.Context, t *trial) error {
	return t.brokers.withCluster(ctx, nil, func(c *cluster, leader *proc.Node) error {
		if err := lab.Sleep(ctx, 2*time.Second); err != nil { // for the work that follows a start
			return err
		}
		m := newMeters(c.leaderFirst(leader).Processes())
		if err := m.Begin(); err != nil {
			return err
		}
		interrupted := lab.Sleep(ctx, b.duration)
		if _, err := m.End(); err != nil || interrupted != nil {
			return errors.Join(interrupted, err)
		}
		cells, most := []string{b.duration.String()}, 0.0
		for _, used := range m.cpu {
			percent := 100 * used.Seconds() / b.duration.Seconds()
			cells, most = append(cells, fmt.Sprintf("%.2f %%", percent)), max(most, percent)
		}
		t.sheet.Table("Share of one CPU that an idle node uses", "duration", "leader", "follower 1", "follower 2")
		t.sheet.Row(cells...)
		t.sheet.Target(most < 1, "the busiest node uses %.2f %%; the target is under 1 %%", most)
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

// measureGroups compares a cluster without clients that has one group with one that has many.
func (b *idleBench) measureGroups(ctx context.Context, t *trial) error {
	counts := []int{1, idleGroupCount}
	costs := make([]idleCost, len(counts))
	for i, groups := range counts {
		err := t.brokers.withNodes(3, []string{"--cluster-groups", fmt.Sprint(groups), "--cluster-rebalance-after", "2s"}, func(c *cluster) (err error) {
			if groups == 1 {
				_, err = c.nodes.AwaitReady(ctx)
			} else {
				_, err = c.awaitSettled(ctx, groups)
			}
			if err == nil {
				costs[i], err = b.cost(ctx, c)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("%d groups: %w", groups, err)
		}
	}
	t.sheet.Table(fmt.Sprintf("What each of three nodes uses in %v without clients", b.duration), "groups", "share of one CPU", "memory in MiB", "disk in MiB")
	for i, cost := range costs {
		var shares []string
		for _, percent := range cost.percent {
			shares = append(shares, fmt.Sprintf("%.2f %%", percent))
		}
		t.sheet.Row(fmt.Sprint(counts[i]), strings.Join(shares, ", "), fmt.Sprint(cost.memory>>20), fmt.Sprint(cost.disk>>20))
	}
	most := slices.Max(costs[1].percent)
	t.sheet.Target(most < maxIdlePercent, "with %d groups the busiest node uses %.2f %%; the target is under %d %%", idleGroupCount, most, maxIdlePercent)
	return nil
}

func (b *idleBench) cost(ctx context.Context, c *cluster) (cost idleCost, err error) {
	if err := lab.Sleep(ctx, 10*time.Second); err != nil { // for the checkpoints that follow a start
		return cost, err
	}
	m := newMeters(c.nodes.Processes())
	if err := m.Begin(); err != nil {
		return cost, err
	}
	interrupted := lab.Sleep(ctx, b.duration)
	if _, err := m.End(); err != nil || interrupted != nil {
		return cost, errors.Join(interrupted, err)
	}
	for i, n := range c.nodes {
		memory, memoryErr := m.each[i].Resident()
		disk, diskErr := allocatedBytes(n.Dir)
		if err := errors.Join(n.Process.CheckRunning(), memoryErr, diskErr); err != nil {
			return cost, err
		}
		cost.percent = append(cost.percent, 100*m.cpu[i].Seconds()/b.duration.Seconds())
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
