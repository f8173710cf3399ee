package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
)

// process is a program that the benchmark has started.
type process struct {
	cmd    *exec.Cmd
	log    string // file with its stdout and stderr
	exited chan struct{}
}

// startProcess runs a command in folder, and appends its output to the file log.
func startProcess(cmd *exec.Cmd, folder *scratch.Folder, log string) (*process, error) {
	output, err := os.OpenFile(log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = output, output, []*os.File{folder.Lease}
	// Its own process group keeps an interrupt from the keyboard away from it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd: cmd, log: log, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // failure reports the exit status
		close(p.exited)
	}()
	return p, nil
}

// kill sends SIGKILL and waits for the process to exit.
func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	<-p.exited
}

// failure returns an error with the end of the process's output if it has exited.
func (p *process) failure() error {
	select {
	case <-p.exited:
	default:
		return nil
	}
	text, err := os.ReadFile(p.log)
	lines := strings.SplitAfter(string(text), "\n")
	return errors.Join(fmt.Errorf("%s has ended (%v):\n%s", p.cmd.Path, p.cmd.ProcessState, strings.Join(lines[max(0, len(lines)-30):], "")), err)
}

// awaitTimeout limits the wait for a start, an election or a follower.
const awaitTimeout = 2 * time.Minute

// await polls until check returns nil. It gives up if one of the processes exits.
func await(ctx context.Context, processes []*process, check func() error) error {
	for deadline := time.Now().Add(awaitTimeout); ; {
		err := check()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("after %v: %w", awaitTimeout, err)
		}
		for _, p := range processes {
			if err := p.failure(); err != nil {
				return err
			}
		}
		if err := sleep(ctx, 25*time.Millisecond); err != nil {
			return err
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// freePorts returns n ports that are free on host. They are below those of outgoing connections, so they stay free during a restart.
func freePorts(host string, n int) (ports []int, err error) {
	first := 16000 + rand.IntN(2000)
	for port := first; port < first+200; port++ {
		var listener net.Listener
		if listener, err = net.Listen("tcp", fmt.Sprint(host, ":", port)); err != nil {
			continue
		}
		_ = listener.Close()
		if ports = append(ports, port); len(ports) == n {
			return ports, nil
		}
	}
	return nil, fmt.Errorf("find %d free ports on %s: %w", n, host, err)
}

// meters measures several processes one by one. To package load it gives their sum.
type meters struct {
	each []*contender.Meter
	cpu  []time.Duration // of each, between the last Begin and End
}

func newMeters(processes []*process) *meters {
	m := &meters{cpu: make([]time.Duration, len(processes))}
	for _, p := range processes {
		m.each = append(m.each, contender.NewMeter(p.cmd.Process.Pid))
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
