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
)

// logTool runs 'millrace log' on a data folder for the broker's web console. It is a process of its own, with a low priority: a search
// through a large log takes neither memory nor time from the broker, whatever the user looks for, and ends at once when the page goes.
func logTool(data string) func(ctx context.Context, out io.Writer, args ...string) error {
	return func(ctx context.Context, out io.Writer, args ...string) error {
		program, err := os.Executable()
		if err != nil {
			return err
		}
		args = append([]string{"log", args[0], "--data=" + data, "--json"}, args[1:]...)
		var told bytes.Buffer
		c := exec.CommandContext(ctx, program, args...)
		c.Stdout, c.Stderr = out, &told
		c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a priority belongs to one thread, unless it is set for a process group
		if err := c.Start(); err != nil {
			return err
		}
		_ = syscall.Setpriority(syscall.PRIO_PGRP, c.Process.Pid, 10) // it only takes longer without
		err = c.Wait()
		if _, exited := errors.AsType[*exec.ExitError](err); exited && told.Len() > 0 {
			lines := strings.Split(strings.TrimSpace(told.String()), "\n")
			return errors.New(strings.TrimPrefix(lines[0], "millrace log "+args[1]+": "))
		}
		return err
	}
}
