package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
)

// logToolArgument is the only argument of the log tool's process. The real ones follow on stdin, because every account can see a command
// line, and a search may name a secret.
const logToolArgument = "log-query"

// arguments returns the command line, or the one that logTool has sent in its place.
func arguments(args []string, stdin io.Reader) []string {
	var sent []string
	if len(args) == 1 && args[0] == logToolArgument && gob.NewDecoder(stdin).Decode(&sent) == nil {
		return sent
	}
	return args
}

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
		var query bytes.Buffer
		if err := gob.NewEncoder(&query).Encode(args); err != nil {
			return err
		}
		c := exec.CommandContext(ctx, program, logToolArgument)
		c.Env = append(c.Environ(), "GOMAXPROCS=1") // a scan would use all cores
		c.Stdin, c.Stdout, c.Stderr = &query, out, &told
		c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a priority belongs to one thread, unless it is set for a process group
		if err := c.Start(); err != nil {
			return err
		}
		_ = syscall.Setpriority(syscall.PRIO_PGRP, c.Process.Pid, 10) // best effort: the command also works at normal priority
		err = c.Wait()
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			return cmp.Or(logToolError(args[1], exit.ExitCode(), told.String()), err)
		}
		return err
	}
}

// logToolError rebuilds the error of a log command from its exit code and stderr. It returns nil if the command has printed only warnings.
func logToolError(name string, code int, stderr string) error {
	for line := range strings.Lines(stderr) {
		line, fromCommand := strings.CutPrefix(strings.TrimSpace(line), "millrace log "+name+": ")
		switch {
		case strings.HasPrefix(line, api.HistoryGapWarning), strings.HasPrefix(line, warningPrefix):
		case code == command.ExitUsage && fromCommand: // Go's runtime exits with the same code after a panic
			return command.Usage(errors.New(line))
		default:
			return errors.New(line)
		}
	}
	return nil
}
