//go:build linux

package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// failureFile holds the violation. A work folder that has it is kept.
const failureFile = "failure.txt"

// totals are the figures of a run, except those that the flows count.
type totals struct {
	byFault        map[string]*faultTotals
	current        *faultTotals
	lost, compared uint64
	memory, disk   int64 // the most that a node used after a round, in bytes
}

type faultTotals struct {
	rounds   int
	outage   time.Duration // the longest time with a majority, but without service
	recovery time.Duration // the longest time from its end until all replicas have caught up
}

func (t *totals) begin(fault string) {
	if t.byFault[fault] == nil {
		t.byFault[fault] = new(faultTotals)
	}
	t.current = t.byFault[fault]
	t.current.rounds++
}

func (t *totals) measure(n *node) {
	var size int64
	_ = filepath.Walk(n.Dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // files come and go
			size += info.Size()
		}
		return nil
	})
	t.memory, t.disk = max(t.memory, n.memory()), max(t.disk, size)
}

// report prints the table. The clients have ended.
func (r *run) report(out io.Writer, skipped []string) {
	seconds := func(d time.Duration) string {
		if d == 0 {
			return "-"
		}
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	const row = "%-36s %6v %16v %16v\n"
	fmt.Fprintf(out, "\n"+row, "fault", "rounds", "longest outage", "longest recovery")
	for _, f := range faults {
		if t := r.totals.byFault[f.name]; t != nil {
			fmt.Fprintf(out, row, f.name, t.rounds, seconds(t.outage), seconds(t.recovery))
		}
	}
	var redelivered uint64
	for _, f := range r.allFlows() {
		redelivered += f.redelivered
	}
	fmt.Fprintf(out, "\n%d rounds in %v with %s\n", r.rounds, time.Since(r.began).Round(time.Second), r.repeat())
	fmt.Fprintf(out, "%d deliveries repeated, %d copies of records compared; a node used at most %d MiB of memory and %d MiB of disk\n",
		redelivered, r.totals.compared, r.totals.memory>>20, r.totals.disk>>20)
	fmt.Fprintf(out, "durable messages confirmed: %d, lost: %d\n", r.confirmed(), r.totals.lost)
	fmt.Fprintf(out, "the machine was starved for %.0f %% of the time, which did not count towards the limit of %v for an outage\n",
		100-100*r.stopwatch.elapsed().Seconds()/time.Since(r.began).Seconds(), maxOutage)
	if len(skipped) > 0 {
		fmt.Fprintf(out, "skipped, because they need root, namespaces, loop devices, nft, strace or a build of their own: %s\n", strings.Join(skipped, "; "))
	}
}

// allFlows returns the flows of all virtual hosts, including the deleted ones.
func (r *run) allFlows() (flows []*flow) {
	for _, l := range slices.Concat(r.loads, r.deleted) {
		flows = append(flows, l.flows...)
	}
	return flows
}

// confirmed counts the durable messages that were confirmed. The clients have ended.
func (r *run) confirmed() (n uint64) {
	for _, f := range r.allFlows() {
		if !f.lossy {
			n += f.confirmed.GetCardinality()
		}
	}
	return n
}

// conclude prints the verdict, and keeps the evidence of a failure.
func (r *run) conclude(failure error, interrupted bool) error {
	switch {
	case interrupted:
		fmt.Println("interrupted before the last checks")
		return exitCode(130)
	// Most often the control confirms without a majority. After an election it may break any other rule of safety first.
	case r.control && failure != nil && !errors.Is(failure, errUnavailable) && r.confirmed() > 0:
		fmt.Printf("the control was caught after %v: %v\n", time.Since(r.began).Round(time.Second), failure)
		return nil
	case r.control && failure == nil:
		return errors.New("the control was not caught: a broker that confirms too early passes all checks")
	case failure == nil:
		return nil
	}

	verdict := fmt.Sprintf("FAILED in round %d of %s: %v\n", r.rounds, r.repeat(), failure)
	err := os.WriteFile(filepath.Join(filepath.Dir(r.work), failureFile), []byte(verdict), 0o644)
	for _, n := range r.all {
		text, _ := os.ReadFile(n.log.path)
		lines := strings.SplitAfter(string(text), "\n")
		fmt.Printf("\n== the end of node %s's log\n%s", n, strings.Join(lines[max(0, len(lines)-30):], ""))
	}
	err = errors.Join(err, r.halt(syscall.SIGQUIT)) // which adds the stacks of all goroutines to the logs
	for _, n := range r.all {
		if n.disk != nil {
			// A disk that was made to fail can be read only after it has been mounted again.
			err = errors.Join(err, n.disk.Remount())
			if _, statErr := os.Stat(n.Dir); !errors.Is(statErr, fs.ErrNotExist) {
				err = errors.Join(err, exec.Command("cp", "-a", n.Dir, filepath.Join(r.work, n.Name+".data")).Run())
			}
		}
	}
	if err != nil {
		fmt.Println("not everything could be kept:", err)
	}
	fmt.Printf("\n%slogs and data are in %s\n", verdict, r.work)
	return exitCode(1)
}
