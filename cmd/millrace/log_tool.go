package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"github.com/millrace-mq/millrace/internal/api"
)

// logTool runs the API's queries (api.LogQuery) on a data folder. Each is a separate process with a low priority, so a search through a
// large log takes neither memory nor CPU time from the broker, and stops as soon as its caller leaves.
func logTool(data string) func(ctx context.Context, out io.Writer, args ...string) error {
	return func(ctx context.Context, out io.Writer, args ...string) error {
		program, err := os.Executable()
		if err != nil {
			return err
		}
		args = append([]string{"log", args[0], "--data=" + data, "--json"}, args[1:]...)
		var told bytes.Buffer
		c := exec.CommandContext(ctx, program, args...)
		c.Env = append(c.Environ(), "GOMAXPROCS=1") // a scan would use all cores
		c.Stdout, c.Stderr = out, &told
		c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a priority belongs to one thread, unless it is set for a process group
		if err := c.Start(); err != nil {
			return err
		}
		_ = syscall.Setpriority(syscall.PRIO_PGRP, c.Process.Pid, 10) // best effort: the command also works at normal priority
		err = c.Wait()
		if _, exited := errors.AsType[*exec.ExitError](err); exited {
			for line := range strings.Lines(told.String()) {
				line = strings.TrimPrefix(strings.TrimSpace(line), "millrace log "+args[1]+": ")
				if !strings.HasPrefix(line, api.HistoryGapWarning) && !strings.HasPrefix(line, warningPrefix) {
					return errors.New(line)
				}
			}
		}
		return err
	}
}
