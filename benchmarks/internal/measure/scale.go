package measure

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/limit"
)

// fromTests returns a part that runs tests of internal/e2e at full size, and reads their rows from a JSON file. They remain tests because
// they share their checks and helpers with the other black-box tests.
func fromTests(pattern string, columns ...string) func(*bench, context.Context) error {
	return func(b *bench, ctx context.Context) error {
		file, err := os.CreateTemp("", "millrace-figures-")
		if err != nil {
			return err
		}
		defer os.Remove(file.Name())
		defer file.Close()
		cmd := b.goCommand(ctx, "test", "-count=1", "-timeout=1h", "-run=^Test"+pattern+"$", "./internal/e2e", "-args", "-figures", file.Name(), "-scale.dir", b.data, "-shovels")
		if b.scale >= 1 {
			cmd.Args = append(cmd.Args, "-scale.full", "-scale.messages=1000000,10000000", "-bridges.messages=200000")
		}
		cmd.Args, cmd.Stdout = append(cmd.Args, strings.Fields(b.testFlags)...), b.progress
		err = cmd.Run()
		b.Table("", append([]string{""}, columns...)...)
		for lines := json.NewDecoder(file); err == nil && lines.More(); {
			var line struct{ Row, Missed []string }
			if err = lines.Decode(&line); line.Row != nil {
				b.Row(line.Row...)
			} else if err == nil {
				b.Target(false, "%s", line.Missed[0])
			}
		}
		if err == nil && len(b.result.Tables[0].Rows) == 0 {
			err = fmt.Errorf("the tests were skipped; run Test%s with -v to see why", pattern)
		}
		return err
	}
}

// goCommand prepares a run of the Go tool, whose tests use the measured executable.
func (b *bench) goCommand(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", args...)
	workIn(b.folder)(cmd)
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) } // the group includes the test binary
	cmd.Env, cmd.Stderr, cmd.WaitDelay = append(os.Environ(), "MILLRACE_TEST_BINARY="+b.millrace), b.progress, 30*time.Second
	return cmd
}

// limit measures the machine without a broker.
func (b *bench) limit(ctx context.Context) error {
	limits, err := limit.Measure(ctx, limit.Config{Data: b.data, Time: time.Duration(3 * b.scale * float64(time.Second))})
	b.Table("", "", "MB/s", "CPU µs/KiB", "p50 / p99 / p99.9")
	for _, l := range limits {
		cpu, latency := "", ""
		if l.KiBCPU > 0 {
			cpu = fmt.Sprintf("%.2f", l.KiBCPU)
		}
		if l.P50 > 0 {
			latency = fmt.Sprintf("%s / %s / %s", short(l.P50), short(l.P99), short(l.P999))
		}
		b.Row(l.Name, fmt.Sprintf("%.0f", l.Bytes/1e6), cpu, latency)
	}
	return err
}
