package measure

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/limit"
)

// fromTests returns a part that runs tests of internal/e2e at full size, and reads their rows from a JSON file. They remain tests because
// they share their checks and helpers with the other black-box tests.
func fromTests(pattern string, columns ...string) func(*bench, context.Context) error {
	return func(b *bench, ctx context.Context) error {
		cmd := b.command(ctx, "go", "test", "-count=1", "-timeout=1h", "-run=^Test"+pattern+"$", "./internal/e2e", "-args", "-scale.dir", b.data, "-shovels")
		if b.scale >= 1 {
			cmd.Args = append(cmd.Args, "-scale.full", "-scale.messages=1000000,10000000", "-bridges.messages=200000")
		}
		cmd.Args = slices.Concat(cmd.Args, strings.Fields(b.testFlags), []string{"-figures"})
		return b.readRows(cmd, columns...)
	}
}

// fromBrowser returns a part that runs a script of the console's tests in Chromium. It needs the packages that 'make console' installs.
func fromBrowser(script string, columns ...string) func(*bench, context.Context) error {
	return func(b *bench, ctx context.Context) error {
		return b.readRows(b.command(ctx, "node", "server/internal/console/ui/test/"+script, b.millrace), columns...)
	}
}

// readRows runs cmd with a file as its last argument, and makes a table of the JSON lines that it writes there.
func (b *bench) readRows(cmd *exec.Cmd, columns ...string) error {
	file, err := os.CreateTemp("", "millrace-figures-")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	cmd.Args, cmd.Stdout = append(cmd.Args, file.Name()), b.progress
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
		err = fmt.Errorf("all tests were skipped: %s", cmd)
	}
	return err
}

// command prepares a run of a tool. Tests that it runs use the measured executable.
func (b *bench) command(ctx context.Context, tool string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, tool, args...)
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
