package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"syscall"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/command"
)

// workerArgument is the only argument of the process that reads the log for a broker. Its task follows on stdin, because every account
// can see a command line, and a search may name a secret.
const workerArgument = "log-worker"

// workerTask is the input of a worker.
type workerTask struct {
	Data  string
	Query *logquery.Query
}

// workerFrame is a frame of a worker's output. Rendered output stays as it is, so that the broker only copies it. The rest is JSON,
// because gob would drop a pointer to a zero.
type workerFrame struct{ Out, Rest []byte }

// logTool answers the API's queries from a data folder. Each runs in a worker process with a low priority, so a search through a large
// log takes neither memory nor CPU time from the broker, and stops as soon as its caller leaves.
func logTool(data string) logquery.Runner {
	return func(ctx context.Context, q *logquery.Query, emit logquery.Emit) error {
		var task bytes.Buffer
		program, err := os.Executable()
		if err = cmp.Or(err, gob.NewEncoder(&task).Encode(workerTask{data, q})); err != nil {
			return err
		}
		running, kill := context.WithCancel(ctx)
		defer kill()
		c := exec.CommandContext(running, program, workerArgument)
		c.Env = append(c.Environ(), "GOMAXPROCS=1")         // a scan would use all cores
		c.Stdin, c.Stderr = &task, os.Stderr                // only a crash prints there
		c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a priority belongs to one thread, unless it is set for a process group
		out, err := c.StdoutPipe()
		if err == nil {
			err = c.Start()
		}
		if err != nil {
			return err
		}
		_ = syscall.Setpriority(syscall.PRIO_PGRP, c.Process.Pid, 10) // best effort: the worker also runs at normal priority
		cutOff, err := readWorker(out, emit)
		if !cutOff {
			kill()
		}
		if exit := c.Wait(); cutOff {
			return cmp.Or(ctx.Err(), logquery.CutOff.Errorf("the process that reads the log has stopped: %v", cmp.Or(exit, err)))
		}
		return err
	}
}

// readWorker passes on a worker's frames, and returns the query's result unless the output ends before that.
func readWorker(in io.Reader, emit logquery.Emit) (cutOff bool, err error) {
	var sent workerFrame
	for frames := gob.NewDecoder(in); err == nil; {
		sent.Out, sent.Rest = sent.Out[:0], sent.Rest[:0]
		if err := frames.Decode(&sent); err != nil {
			return true, err
		}
		var f logquery.Frame
		if len(sent.Out) > 0 {
			f.Out = sent.Out
		} else if err := json.Unmarshal(sent.Rest, &f); err != nil {
			return false, err
		} else if f.End != "" {
			return false, f.Err()
		}
		err = emit(f)
	}
	return false, err
}

// work is the worker process. It returns the exit code.
func work(ctx context.Context, in io.Reader, out io.Writer) int {
	var task workerTask
	if gob.NewDecoder(in).Decode(&task) != nil {
		return command.ExitUsage
	}
	frames := gob.NewEncoder(out)
	emit := func(f logquery.Frame) error {
		if len(f.Out) > 0 {
			return frames.Encode(workerFrame{Out: f.Out})
		}
		rest, err := json.Marshal(f)
		if err != nil {
			return err
		}
		return frames.Encode(workerFrame{Rest: rest})
	}
	err := tools.Reader(task.Data, version, offline())(ctx, task.Query, emit)
	// After a signal, as from a service manager that stops the broker, the answer has no end, and a tail resumes.
	if ctx.Err() != nil || emit(logquery.EndOf(err)) != nil {
		return command.ExitFailed
	}
	return command.ExitOK
}
