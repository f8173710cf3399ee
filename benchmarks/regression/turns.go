//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
)

// turn runs a workload once on one build, alone, and returns the cost of each phase.
type turn func(ctx context.Context, w load.Workload, head bool) ([]cost, error)

// round runs the workload on one build, and then on the other.
func (play turn) round(ctx context.Context, w load.Workload, headFirst bool) (base, head []cost, err error) {
	costs := map[bool][]cost{}
	for _, isHead := range []bool{headFirst, !headFirst} {
		if costs[isHead], err = play(ctx, w, isHead); err != nil {
			return nil, nil, err
		}
	}
	return costs[false], costs[true], nil
}

// turn starts one build on an empty folder, pauses, and gives it the load.
func (b *brokers) turn(ctx context.Context, w load.Workload, head bool) (costs []cost, err error) {
	build := &b.base
	if head {
		build = &b.head
	}
	w.Scale(b.scale)
	running, err := b.start(ctx, build, w)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err = errors.Join(err, running.Stop()); err != nil {
			err = fmt.Errorf("%s: %w", build.Name, err)
		}
	}()
	if err := lab.Sleep(ctx, b.pause); err != nil {
		return nil, err
	}
	if b.touch {
		if err := touchMemory(logBytes(w)); err != nil {
			return nil, err
		}
	}
	return sampleRun(ctx, w, running)
}

func sampleRun(ctx context.Context, w load.Workload, broker *contender.Running) (costs []cost, err error) {
	results, err := runChecked(ctx, w, broker)
	if err != nil {
		return nil, err
	}
	for i := range results {
		r := &results[i]
		if r.Machine == nil {
			return nil, errors.New("cannot read the CPU time of the kernel's threads from /proc")
		}
		costs = append(costs, cost{perMessage: r.PerMessage(r.Broker.CPU + r.Machine.Kernel), seconds: r.Elapsed.Seconds(), disturbed: r.Machine.Busy()})
	}
	return costs, nil
}

// recordOverhead is a generous estimate of the bytes that the log stores with each body.
const recordOverhead = 128

// logBytes estimates how much a run of the workload writes.
func logBytes(w load.Workload) uint64 {
	return uint64(float64(w.Messages) * (float64(w.Size.Mean()) + recordOverhead))
}

// touchMemory allocates, touches and frees memory, so that a virtual machine's host backs the pages that the kernel hands
// out next. It takes at most three quarters of the free memory.
func touchMemory(bytes uint64) error {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return fmt.Errorf("read free memory: %w", err)
	}
	bytes = min(bytes, uint64(info.Freeram)*uint64(info.Unit)/4*3)
	if bytes == 0 {
		return nil
	}
	// MAP_POPULATE makes the kernel allocate and zero every page of a writable private mapping.
	pages, err := unix.Mmap(-1, 0, int(bytes), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_POPULATE)
	if err != nil {
		return fmt.Errorf("touch %d MiB of memory: %w", bytes>>20, err)
	}
	return unix.Munmap(pages)
}
