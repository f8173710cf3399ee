//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

// cost is what one build took for one phase of a workload, in one round.
type cost struct {
	perMessage float64 // µs of CPU time

	// Only with -in-turns.
	seconds   float64
	disturbed bool // other programs used the CPUs
}

// round gives a workload to both builds, the one or the other first, and returns what each phase cost them.
type round func(ctx context.Context, w load.Workload, headFirst bool) (base, head []cost, err error)

// rules say how much slower the head may be. Shares are of the base's CPU time.
type rules struct {
	rounds    int // that each workload gets before the next one begins
	tolerance float64
	// together, unless 0, is the tolerance for publishing and draining a backlog together. Publishing is then not judged alone.
	together float64
}

// row is a phase of a workload, or the sum of its phases.
type row struct {
	id, title  string
	limit      float64 // the highest ratio that is fine; 0 if the row has no verdict
	base, head []cost  // of each round
}

// interval returns where the ratio of the two builds lies, for one of their figures.
func (r *row) interval(of func(cost) float64) interval {
	logs := make([]float64, len(r.base))
	for i := range logs {
		logs[i] = math.Log(of(r.head[i]) / of(r.base[i]))
	}
	return medianOf(logs)
}

func cpuTime(c cost) float64  { return c.perMessage }
func wallTime(c cost) float64 { return c.seconds }

func (r *row) verdict() verdict {
	if r.limit == 0 {
		return unjudged
	}
	return r.interval(cpuTime).verdict(r.limit)
}

// comparison is the rounds of one workload.
type comparison struct {
	workload load.Workload
	rows     []*row
}

// newComparison makes all rows at once, so that a workload for which no time is left has open verdicts.
func newComparison(w load.Workload, r rules) *comparison {
	if w.Mode != load.ModeBacklog {
		return &comparison{w, []*row{{id: w.ID, title: w.Name, limit: 1 + r.tolerance}}}
	}
	ids := strings.Split(w.ID, "/") // the phases may share one id
	publish := &row{id: ids[0], title: w.Name + " publish", limit: 1 + r.tolerance}
	drain := &row{id: ids[len(ids)-1], title: w.Name + " drain", limit: 1 + r.tolerance}
	together := &row{id: strings.Join(ids, "+"), title: w.Name + " together"}
	if r.together > 0 {
		publish.limit, together.limit = 0, 1+r.together
	}
	return &comparison{w, []*row{publish, drain, together}}
}

func (c *comparison) rounds() int { return len(c.rows[0].base) }

func (c *comparison) isOpen() bool {
	return slices.ContainsFunc(c.rows, func(r *row) bool { return r.verdict() == open })
}

// compare plays rounds until each row has a verdict or the context ends, and returns the rows of all workloads.
func compare(ctx context.Context, workloads []load.Workload, r rules, play round, progress func([]*row)) (rows []*row, err error) {
	var all []*comparison
	for _, w := range workloads {
		c := newComparison(w, r)
		all, rows = append(all, c), append(rows, c.rows...)
	}
	for c := next(all, r.rounds); c != nil; c = next(all, r.rounds) {
		base, head, err := play(ctx, c.workload, c.rounds()%2 == 1)
		if ctx.Err() != nil {
			return rows, nil // half a round tells nothing
		}
		if err == nil {
			err = c.add(withSum(base), withSum(head))
		}
		if err != nil {
			return rows, fmt.Errorf("%s: %w", c.workload.Name, err)
		}
		progress(c.rows)
	}
	return rows, nil
}

// next returns the workload whose turn it is, or nil if all are decided. Each gets its first rounds in one go, because fewer decide
// nothing. The open ones then take turns, so that one noisy workload cannot use up the time.
func next(all []*comparison, firstRounds int) (chosen *comparison) {
	for _, c := range all {
		if c.rounds() < firstRounds {
			return c
		}
		if c.isOpen() && (chosen == nil || c.rounds() < chosen.rounds()) {
			chosen = c
		}
	}
	return chosen
}

// withSum appends the sum of the phases, if there are several. Each phase handles the same messages.
func withSum(phases []cost) []cost {
	if len(phases) < 2 {
		return phases
	}
	var sum cost
	for _, c := range phases {
		sum = cost{perMessage: sum.perMessage + c.perMessage, seconds: sum.seconds + c.seconds, disturbed: sum.disturbed || c.disturbed}
	}
	return append(phases, sum)
}

// add enters a round into the rows.
func (c *comparison) add(base, head []cost) error {
	if len(base) != len(c.rows) || len(head) != len(c.rows) {
		return errors.New("a build did not run all phases")
	}
	if slices.ContainsFunc(slices.Concat(base, head), func(c cost) bool { return !(c.perMessage > 0) }) {
		return errors.New("a broker used no CPU time: the runs are too short")
	}
	for i, r := range c.rows {
		r.base, r.head = append(r.base, base[i]), append(r.head, head[i])
	}
	return nil
}
