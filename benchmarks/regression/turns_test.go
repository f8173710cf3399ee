//go:build linux

package main

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
)

func TestTurnsAlternateAndSumThePhases(t *testing.T) {
	w, _ := load.Find("W4")
	var order []bool
	var play turn = func(_ context.Context, _ load.Workload, head bool) ([]cost, error) {
		order = append(order, head)
		if head {
			return []cost{{perMessage: 1, seconds: 1}, {perMessage: 2, seconds: 3}}, nil
		}
		return []cost{{perMessage: 4, seconds: 4}, {perMessage: 1, seconds: 1}}, nil
	}
	o := options{workloads: []load.Workload{w}, time: time.Hour, inTurns: true, rules: rules{rounds: leastRounds, tolerance: 0.02}}
	var out strings.Builder
	if code, err := o.measure(t.Context(), play.round, &out, io.Discard); err != nil || code != lab.ExitMissed {
		t.Errorf("exit code %d and error %v for a slower drain", code, err)
	}
	if want := slices.Repeat([]bool{false, true, true, false}, 3); !slices.Equal(order, want) {
		t.Errorf("head ran in the order %v, want %v", order, want)
	}
	want := "W4 backlog-1k publish 4.000 1.000 0.250 0.250 to 0.250 1.02 4.00 1.00 0.250 6 fine " +
		"W5 backlog-1k drain 1.000 2.000 2.000 2.000 to 2.000 1.02 1.00 3.00 3.000 6 SLOWER " +
		"W4+W5 backlog-1k together 5.000 3.000 0.600 0.600 to 0.600 none 5.00 4.00 0.800 6"
	if got := strings.Join(strings.Fields(out.String()), " "); !strings.Contains(got, want) {
		t.Errorf("report:\n%s\nwant the rows %s", &out, want)
	}
}

func TestTurnsDropAnIncompletePair(t *testing.T) {
	w, _ := load.Find("W1")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	runs := 0
	var play turn = func(context.Context, load.Workload, bool) ([]cost, error) {
		if runs++; runs == 4 {
			cancel()
		}
		return []cost{{perMessage: 1, seconds: 1}}, nil
	}
	rows, err := compare(ctx, []load.Workload{w}, rules{rounds: leastRounds}, play.round, func([]*row) {})
	if err != nil || len(rows) != 1 || len(rows[0].base) != 1 || len(rows[0].head) != 1 {
		t.Errorf("rows %+v, error %v; want one complete round", rows, err)
	}
}
