package main

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// workIn returns a function that prepares a command to work in folder. The process holds the folder's lease, and has its own process
// group so that Ctrl-C reaches only the benchmark.
func workIn(folder *scratch.Folder) func(*exec.Cmd) {
	return func(cmd *exec.Cmd) {
		cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{folder.Lease}, &syscall.SysProcAttr{Setpgid: true}
	}
}

// meters measures several processes one by one. To package load it gives their sum.
type meters struct {
	each []*contender.Meter
	cpu  []time.Duration // of each, between the last Begin and End
}

func newMeters(processes []*proc.Process) *meters {
	m := &meters{cpu: make([]time.Duration, len(processes))}
	for _, p := range processes {
		m.each = append(m.each, contender.NewMeter(p.PID()))
	}
	return m
}

func (m *meters) Begin() error {
	for i, meter := range m.each {
		if err := meter.Begin(); err != nil {
			for _, begun := range m.each[:i] {
				_, _ = begun.End() // only to stop its goroutine
			}
			return err
		}
	}
	return nil
}

func (m *meters) End() (sum contender.Usage, err error) {
	for i, meter := range m.each {
		used, endErr := meter.End()
		m.cpu[i], err = used.CPU, errors.Join(err, endErr)
		sum.CPU += used.CPU
	}
	return sum, err
}

// Resident returns 0, because no part reports memory.
func (m *meters) Resident() (int64, error) { return 0, nil }
