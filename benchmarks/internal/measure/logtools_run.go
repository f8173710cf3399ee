package measure

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// toolRun is a command, and the result that it must give.
type toolRun struct {
	args     []string
	want     string // a part of stdout or stderr; if it is empty, the output goes to the null device
	exitCode int
}

// toolCost is what a command has used.
type toolCost struct {
	cpu, elapsed      time.Duration
	diskRead, peakRSS int64 // in bytes; exact only on Linux
}

func (r toolRun) measure(ctx context.Context) (toolCost, error) {
	var out strings.Builder
	cmd := exec.CommandContext(ctx, r.args[0], r.args[1:]...)
	cmd.Stderr = &out
	if r.want != "" {
		cmd.Stdout = &out
	}
	began := time.Now()
	if err := cmd.Run(); cmd.ProcessState == nil {
		return toolCost{}, err
	}
	state := cmd.ProcessState
	if state.ExitCode() != r.exitCode || !strings.Contains(out.String(), r.want) {
		return toolCost{}, fmt.Errorf("%s: %s, want %d and %q in:\n%.2000s", cmd, state, r.exitCode, r.want, &out)
	}
	cost := toolCost{cpu: state.UserTime() + state.SystemTime(), elapsed: time.Since(began)}
	if usage, ok := state.SysUsage().(*syscall.Rusage); ok {
		cost.diskRead, cost.peakRSS = 512*usage.Inblock, 1024*usage.Maxrss
	}
	return cost, nil
}

func secondsCell(d time.Duration) string { return fmt.Sprintf("%.2f", d.Seconds()) }
