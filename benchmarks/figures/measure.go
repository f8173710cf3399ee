package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/limit"
)

// These rounds and scales keep the whole run near 35 minutes on two quiet CPUs. The scaling suite spends most of its time
// filling and stopping brokers, whatever the scale.
const (
	compareRounds, compareScale       = 3, 0.25
	ordinaryScale                     = 0.6
	scalingRounds, scalingScale       = 1, 1
	neighboursRounds, neighboursScale = 2, 0.5
)

// runTime bounds each run of compare and ordinary. Without it, the slowest broker would take half of the total time.
const runTime = 3 * time.Second

// machine names the machine and the other brokers' versions, from the report of compare.
func (f *figures) machine(context.Context) (string, error) {
	r, err := readReport(filepath.Join(f.reports, "compare"))
	if err != nil {
		return "", err
	}
	return machineLine(r.notes), nil
}

// limit is what the machine allows without a broker.
func (f *figures) limit(ctx context.Context) (string, error) {
	out, err := output(ctx, f.millrace, "bench", "limit", "--json", "--data", os.TempDir())
	if err != nil {
		return "", err
	}
	var limits []limit.Result
	if err := json.Unmarshal([]byte(out), &limits); err != nil {
		return "", err
	}
	t := newTable("", "MB/s", "CPU µs/KiB", "p50 / p99 / p99.9")
	for _, l := range limits {
		cpu, latency := "", ""
		if l.KiBCPU > 0 {
			cpu = fmt.Sprintf("%.2f", l.KiBCPU)
		}
		if l.P50 > 0 {
			latency = fmt.Sprintf("%s / %s / %s", short(l.P50), short(l.P99), short(l.P999))
		}
		t.row(l.Name, fmt.Sprintf("%.0f", l.Bytes/1e6), cpu, latency)
	}
	return t.String(), nil
}

// besideOthers returns a step that runs a suite on Millrace, and on RabbitMQ and LavinMQ if they are installed.
func besideOthers(suite string, scale float64) func(*figures, context.Context) (string, error) {
	return func(f *figures, ctx context.Context) (string, error) {
		folder, err := filepath.Abs(filepath.Join(f.reports, suite))
		if err != nil {
			return "", err
		}
		// The test starts the brokers.
		if _, err := output(ctx, "go", "test", "-count", "1", "-timeout", "30m", "-run", "^TestBrokersAreCompared$", "./internal/e2e",
			"-args", "-compare", "-compare.suite", suite, "--",
			"--out", folder, "--note", "commit "+f.commit, "--rounds", fmt.Sprint(compareRounds), "--scale", fmt.Sprint(scale*f.scale),
			"--run-time", runTime.String()); err != nil {
			return "", err
		}
		r, err := readReport(folder)
		if err != nil {
			return "", err
		}
		return comparison(r.tables["Rate"], r.tables["Broker CPU time"]), nil
	}
}

// latency is of the runs of compare.
func (f *figures) latency(context.Context) (string, error) {
	r, err := readReport(filepath.Join(f.reports, "compare"))
	if err != nil {
		return "", err
	}
	return r.tables["Latency"].String(), nil
}

// scaling is what a message costs when there is more of something.
func (f *figures) scaling(ctx context.Context) (string, error) {
	r, err := f.suite(ctx, "scaling", scalingRounds, scalingScale)
	if err != nil {
		return "", err
	}
	return costs(r.tables), nil
}

// neighbours is how a light load fares beside a heavy one.
func (f *figures) neighbours(ctx context.Context) (string, error) {
	r, err := f.suite(ctx, "neighbours", neighboursRounds, neighboursScale)
	if err != nil {
		return "", err
	}
	return r.tables["Noisy neighbours"].without("broker").String(), nil
}

// suite runs one on Millrace alone.
func (f *figures) suite(ctx context.Context, name string, rounds int, scale float64) (*report, error) {
	folder := filepath.Join(f.reports, name)
	if _, err := output(ctx, f.millrace, "bench", "run", name, "--against", "millrace", "--data", os.TempDir(), "--out", folder,
		"--note", "commit "+f.commit, "--rounds", fmt.Sprint(rounds), "--scale", fmt.Sprint(scale*f.scale)); err != nil {
		return nil, err
	}
	return readReport(folder)
}

// restarts is how long a broker takes that holds much, and its memory.
func (f *figures) restarts(ctx context.Context) (string, error) {
	out, err := f.scaleTests(ctx, "^TestScaleOf(ABacklog|IdleQueues|Connections)$")
	return restartTable(out), err
}

// figuresOf makes a table of the figures that tests of scale tell.
func figuresOf(tests string, columns ...string) func(*figures, context.Context) (string, error) {
	return func(f *figures, ctx context.Context) (string, error) {
		out, err := f.scaleTests(ctx, tests)
		t := newTable(append([]string{""}, columns...)...)
		for _, row := range regexp.MustCompile(`figure: (.*)`).FindAllStringSubmatch(out, -1) {
			t.row(strings.Split(row[1], " | ")...)
		}
		return t.String(), err
	}
}

// scaleTests runs some, and returns what they have logged.
func (f *figures) scaleTests(ctx context.Context, tests string) (string, error) {
	args := []string{"test", "-count", "1", "-timeout", "10m", "-v", "-run", tests, "./internal/e2e", "-args", "-scale.dir", os.TempDir()}
	if f.scale >= 1 {
		args = append(args, "-scale.full", "-scale.messages", "1000000,10000000")
	}
	out, err := output(ctx, "go", args...)
	if err != nil {
		fmt.Fprint(os.Stderr, out) // which goal was missed
	}
	return out, err
}

// parts are Go benchmarks of what the broker consists of.
func (f *figures) parts(ctx context.Context) (string, error) {
	t := newTable("", "benchmark", "result")
	for _, pkg := range partPackages {
		out, err := output(ctx, "go", "test", "./"+pkg.path, "-run", "^$", "-benchtime", pkg.time, "-bench", benchPattern(pkg.parts))
		if err != nil {
			return "", err
		}
		for _, p := range pkg.parts {
			t.row(p.what, "`"+pkg.path+"` "+p.benchmark, measured(out, p))
		}
	}
	return t.String(), nil
}
