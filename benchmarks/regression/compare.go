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

// row is a phase of a workload: of one with a backlog, publishing and draining are told apart.
type row struct {
	id, title  string
	base, head []float64 // microseconds of CPU time a message, of each round
}

// interval is where the ratio of the two builds lies.
func (r *row) interval() interval {
	logs := make([]float64, len(r.base))
	for i := range logs {
		logs[i] = math.Log(r.head[i] / r.base[i])
	}
	return medianOf(logs)
}

// cost is what a build took for a phase of a workload, in microseconds of CPU time a message.
type cost struct {
	phase      string // "" of a workload that has only one
	perMessage float64
}

// round gives a workload to both builds, the one or the other a little earlier, and returns what each phase cost them.
type round func(ctx context.Context, w load.Workload, headFirst bool) (base, head []cost, err error)

// compare plays rounds until all rows are settled or the context ends, and returns what there is. A workload's turn comes
// once in a while, so that a neighbour's busy minutes are spread over all of them.
func compare(ctx context.Context, workloads []load.Workload, play round, progress func(load.Workload, []*row)) ([]*row, error) {
	rows := make([][]*row, len(workloads))
	for n := 0; ; n++ {
		played := false
		for i, w := range workloads {
			if n > 0 && !slices.ContainsFunc(rows[i], func(r *row) bool { return !r.interval().settled() }) {
				continue
			}
			base, head, err := play(ctx, w, n%2 == 1)
			if ctx.Err() != nil {
				return slices.Concat(rows...), nil // half a round tells nothing
			}
			if err != nil {
				return slices.Concat(rows...), fmt.Errorf("%s: %w", w.Name, err)
			}
			if rows[i], err = add(rows[i], w, base, head); err != nil {
				return slices.Concat(rows...), err
			}
			progress(w, rows[i])
			played = true
		}
		if !played {
			return slices.Concat(rows...), nil
		}
	}
}

// add enters a round into the rows of a workload.
func add(rows []*row, w load.Workload, base, head []cost) ([]*row, error) {
	if rows == nil {
		ids := strings.Split(w.ID, "/")
		for i, c := range base {
			rows = append(rows, &row{id: ids[min(i, len(ids)-1)], title: strings.TrimSpace(w.Name + " " + c.phase)})
		}
	}
	if len(base) != len(rows) || len(head) != len(rows) {
		return rows, errors.New(w.Name + ": the two builds do not have the same phases")
	}
	for i, r := range rows {
		if !(base[i].perMessage > 0 && head[i].perMessage > 0) {
			return rows, errors.New(r.title + ": a broker used no CPU time: the runs are too short")
		}
		r.base, r.head = append(r.base, base[i].perMessage), append(r.head, head[i].perMessage)
	}
	return rows, nil
}
