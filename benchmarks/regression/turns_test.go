//go:build linux

package main

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

func TestTurnsAlternateAndSumThePhases(t *testing.T) {
	w, _ := load.Find("W4")
	var order []bool
	rows, err := inTurns(t.Context(), []load.Workload{w}, 6, func(_ context.Context, _ load.Workload, head bool) ([]sample, error) {
		order = append(order, head)
		if head {
			return []sample{{phase: "publish", cpu: 1, seconds: 1, bodyMiB: 256}, {phase: "drain", cpu: 2, seconds: 3, bodyMiB: 256}}, nil
		}
		return []sample{{phase: "publish", cpu: 4, seconds: 4, bodyMiB: 256}, {phase: "drain", cpu: 1, seconds: 1, bodyMiB: 256}}, nil
	}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	if want := slices.Repeat([]bool{false, true, true, false}, 3); !slices.Equal(order, want) {
		t.Errorf("head ran in the order %v, want %v", order, want)
	}
	var out strings.Builder
	if !reportTurns(&out, rows) {
		t.Error("the drain is not called slower")
	}
	want := "W4 backlog-1k publish 256 4.000 1.000 0.250 0.250 to 0.250 4.00 1.00 0.250 6 " +
		"W5 backlog-1k drain 256 1.000 2.000 2.000 2.000 to 2.000 1.00 3.00 3.000 6 SLOWER " +
		"W4+W5 backlog-1k together 256 5.000 3.000 0.600 0.600 to 0.600 5.00 4.00 0.800 6"
	if got := strings.Join(strings.Fields(out.String()), " "); !strings.HasSuffix(got, want) {
		t.Errorf("report:\n%s\nwant the rows %s", &out, want)
	}
}

func TestPhasesOfATurnMayShareAnID(t *testing.T) {
	rows := newTurnRows(load.Workload{ID: "S3"}, withSum([]sample{{phase: "publish"}, {phase: "drain"}}))
	if len(rows) != 3 || rows[2].cpu.id != "S3" {
		t.Errorf("rows %+v, want three for S3", rows)
	}
}

func TestTurnsDropAnIncompletePair(t *testing.T) {
	w, _ := load.Find("W1")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	runs := 0
	rows, err := inTurns(ctx, []load.Workload{w}, 6, func(context.Context, load.Workload, bool) ([]sample, error) {
		if runs++; runs == 4 {
			cancel()
		}
		return []sample{{cpu: 1, seconds: 1}}, nil
	}, io.Discard)
	if err != nil || len(rows) != 1 || len(rows[0].cpu.base) != 1 || len(rows[0].cpu.head) != 1 {
		t.Errorf("rows %+v, error %v; want one complete round", rows, err)
	}
}
