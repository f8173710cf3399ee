package proc

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// Process is a running or exited child process. It is safe for concurrent use.
type Process struct {
	Cmd    *exec.Cmd
	Output Buffer        // stdout and stderr, unless the command sent either elsewhere
	Exited chan struct{} // closed when the process has exited and all its output has been written
}

// Start starts a command. The caller must not call its Wait method.
func Start(cmd *exec.Cmd) (*Process, error) {
	p := &Process{Cmd: cmd, Exited: make(chan struct{})}
	if cmd.Stdout == nil && cmd.Stderr == nil {
		cmd.Stdout, cmd.Stderr = &p.Output, &p.Output
	}
	cmd.SysProcAttr = platform.EndWithParent(cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{}), syscall.SIGKILL)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p.keepTimerPending()
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		close(p.Exited)
	}()
	return p, nil
}

// keepTimerPending works around a race in the runtime of Go 1.27. Stopping the world can miss a goroutine that has just entered
// a system call, and all goroutines then stay stopped until that call returns or any timer expires. The wait for a child may never
// return, and the only other timer is often the caller's timeout.
func (p *Process) keepTimerPending() {
	if p.Running() {
		time.AfterFunc(100*time.Millisecond, p.keepTimerPending)
	}
}

// PID returns the process id.
func (p *Process) PID() int { return p.Cmd.Process.Pid }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.Exited:
		return false
	default:
		return true
	}
}

// Signal sends a signal. It does nothing if the process has exited.
func (p *Process) Signal(s syscall.Signal) { _ = p.Cmd.Process.Signal(s) }

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() {
	p.Signal(syscall.SIGKILL)
	<-p.Exited
}

// Wait waits for the process to exit, and kills it after timeout. It returns the exit code, or -1 if a signal ended the process.
func (p *Process) Wait(timeout time.Duration) int {
	select {
	case <-p.Exited:
	case <-time.After(timeout):
		p.Kill()
	}
	return p.Cmd.ProcessState.ExitCode()
}

// Stop sends SIGTERM and calls Wait.
func (p *Process) Stop(timeout time.Duration) int {
	p.Signal(syscall.SIGTERM)
	return p.Wait(timeout)
}

// CheckRunning returns an error with the last lines of Output if the process has exited.
func (p *Process) CheckRunning() error {
	if p.Running() {
		return nil
	}
	lines := strings.SplitAfter(p.Output.String(), "\n")
	return fmt.Errorf("%s has exited (%v)\n%s", p.Cmd, p.Cmd.ProcessState, strings.Join(lines[max(0, len(lines)-30):], ""))
}

// await polls until check returns nil. It gives up after timeout, or as soon as one of the processes exits.
func await(ctx context.Context, timeout time.Duration, processes []*Process, check func() error) error {
	for deadline := time.Now().Add(timeout); ; {
		late := time.Now().After(deadline) // one more check follows, in case this process was not scheduled
		err := check()
		if err == nil {
			return nil
		}
		for _, p := range processes {
			if err := p.CheckRunning(); err != nil {
				return err
			}
		}
		if late {
			return fmt.Errorf("after %v: %w", timeout, err)
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
