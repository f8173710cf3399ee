//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
)

// sample is one phase of one run.
type sample struct {
	phase     string  // "" if the workload has only one
	cpu       float64 // µs per message, of the broker and the kernel's threads
	seconds   float64
	bodyMiB   float64 // published in the whole run
	disturbed bool    // other programs used the CPUs
}

// turn runs a workload once on one build, alone, and returns a sample for each phase.
type turn func(ctx context.Context, w load.Workload, head bool) ([]sample, error)

// turnRow holds the rounds of one phase, or of all phases of a workload together.
type turnRow struct {
	cpu, seconds row
	bodyMiB      float64
	disturbed    int // runs
}

// inTurns plays the rounds and returns the rows. Each round runs every workload on one build and then on the other, and
// the build that goes first alternates. If ctx ends, the pairs that are complete are returned.
func inTurns(ctx context.Context, workloads []load.Workload, rounds int, play turn, progress io.Writer) ([]*turnRow, error) {
	var all []*turnRow
	rows := make([][]*turnRow, len(workloads))
	for n := range rounds {
		for i, w := range workloads {
			samples := map[bool][]sample{}
			for _, head := range []bool{n%2 == 1, n%2 == 0} {
				phases, err := play(ctx, w, head)
				if ctx.Err() != nil {
					return all, nil
				}
				if err != nil {
					return all, fmt.Errorf("%s: %w", w.Name, err)
				}
				samples[head] = withSum(phases)
			}
			if n == 0 {
				rows[i] = newTurnRows(w, samples[false])
				all = append(all, rows[i]...)
			}
			for phase, r := range rows[i] {
				r.add(samples[false][phase], samples[true][phase])
				tell(progress, []*row{&r.cpu})
			}
		}
	}
	return all, nil
}

// withSum appends the sum of the phases, if there are several. Each phase handles the same messages.
func withSum(phases []sample) []sample {
	if len(phases) < 2 {
		return phases
	}
	sum := sample{phase: "together", bodyMiB: phases[0].bodyMiB}
	for _, s := range phases {
		sum.cpu += s.cpu
		sum.seconds += s.seconds
		sum.disturbed = sum.disturbed || s.disturbed
	}
	return append(phases, sum)
}

func newTurnRows(w load.Workload, samples []sample) (rows []*turnRow) {
	ids := strings.Split(w.ID, "/")
	ids = append(ids, strings.Join(ids, "+"))
	for i, s := range samples {
		id := ids[min(i, len(ids)-1)] // the phases may share one id
		rows = append(rows, &turnRow{cpu: row{id: id, title: strings.TrimSpace(w.Name + " " + s.phase)}, bodyMiB: s.bodyMiB})
	}
	return rows
}

func (r *turnRow) add(base, head sample) {
	r.cpu.base, r.cpu.head = append(r.cpu.base, base.cpu), append(r.cpu.head, head.cpu)
	r.seconds.base, r.seconds.head = append(r.seconds.base, base.seconds), append(r.seconds.head, head.seconds)
	for _, s := range []sample{base, head} {
		if s.disturbed {
			r.disturbed++
		}
	}
}

// reportTurns writes the table, and returns whether any row uses more CPU time than before.
func reportTurns(out io.Writer, rows []*turnRow) (anySlower bool) {
	fmt.Fprint(out, "\nCPU time per message, of the broker and the kernel's threads, and wall time; medians, and ratios of head to base\n\n")
	fmt.Fprintf(out, "%-5s %-20s %6s %9s %9s  %-6s %-16s %7s %7s  %-6s %s\n",
		"", "workload", "MiB", "base µs", "head µs", "ratio", "95 % interval", "base s", "head s", "ratio", "rounds")
	for _, r := range rows {
		i, remark := r.cpu.interval(), ""
		if i.verdict() == slower {
			anySlower, remark = true, "  SLOWER"
		}
		if r.disturbed > 0 {
			remark += fmt.Sprintf("  busy machine in %d of %d runs", r.disturbed, 2*len(r.cpu.base))
		}
		fmt.Fprintf(out, "%-5s %-20s %6.0f %9.3f %9.3f  %-6.3f %-16s %7.2f %7.2f  %-6.3f %d%s\n",
			r.cpu.id, r.cpu.title, r.bodyMiB, middle(r.cpu.base), middle(r.cpu.head), i.ratio, i,
			middle(r.seconds.base), middle(r.seconds.head), r.seconds.interval().ratio, len(r.cpu.base), remark)
	}
	return anySlower
}

// turn starts one build on an empty folder, pauses, and gives it the load.
func (b *brokers) turn(ctx context.Context, w load.Workload, head bool) (samples []sample, err error) {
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

func sampleRun(ctx context.Context, w load.Workload, broker *contender.Running) (samples []sample, err error) {
	results, err := runChecked(ctx, w, broker)
	if err != nil {
		return nil, err
	}
	for i := range results {
		r := &results[i]
		if r.Machine == nil {
			return nil, errors.New("cannot read the CPU time of the kernel's threads from /proc")
		}
		samples = append(samples, sample{
			phase: r.Phase, cpu: r.PerMessage(r.Broker.CPU + r.Machine.Kernel), seconds: r.Elapsed.Seconds(),
			bodyMiB: float64(results[0].PublishedBytes) / (1 << 20), disturbed: r.Machine.Busy(),
		})
	}
	return samples, nil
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
