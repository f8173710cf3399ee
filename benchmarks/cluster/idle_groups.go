package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/driver"
)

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
	if err := driver.Sleep(ctx, 10*time.Second); err != nil { // for the checkpoints that follow a start
		return cost, err
	}
	m := newMeters(c.nodes.Processes())
	if err := m.Begin(); err != nil {
		return cost, err
	}
	interrupted := driver.Sleep(ctx, b.idleTime)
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
