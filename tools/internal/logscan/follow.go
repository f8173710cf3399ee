package logscan

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/terminal"
)

const (
	// PollInterval is how often --follow checks a log. Writes to a mapped file cause no notification.
	PollInterval = 50 * time.Millisecond
	// resumeAfter is the pause before a tail is resumed.
	resumeAfter = 500 * time.Millisecond
)

// follower follows the logs of several groups at once.
type follower struct {
	*Logs

	mu    sync.Mutex // for the job's Out and Emit, and the fields below
	group int        // of the last output
	out   io.Writer
}

// FollowRemote runs a tail in all groups of a remote broker, until Ctrl-C or the first failure. It labels the output whenever its group
// changes. A tail that has begun resumes after a restart or a change of leader, and neither skips nor repeats a record.
func (l *Logs) FollowRemote() error {
	ctx, stop := context.WithCancelCause(l.Ctx)
	defer stop(nil)
	job, logs := *l.Job, *l
	f := &follower{Logs: &logs, group: -1, out: l.Out}
	job.Ctx, logs.Job = ctx, &job
	job.Emit = func(frame logquery.Frame) error {
		f.mu.Lock()
		defer f.mu.Unlock()
		return l.Emit(frame)
	}
	var running sync.WaitGroup
	for _, group := range l.Groups {
		running.Go(func() {
			if err := f.follow(group); err != nil {
				stop(err)
			}
		})
	}
	running.Wait()
	if l.Ctx.Err() != nil {
		return nil
	}
	return display.IgnoreClosedPipe(context.Cause(ctx))
}

// follow prints output as soon as it is known to be complete up to a record.
func (f *follower) follow(group int) error {
	for q := *f.Query; ; {
		var records bytes.Buffer
		err := f.Run(nil, q, group, &records, func(frame logquery.Frame) error {
			if terminal.Of(f.Out).Broken() {
				return syscall.EPIPE
			}
			if q.After = max(q.After, frame.After); frame.After == 0 {
				return nil
			}
			return f.print(group, &records)
		})
		if err == nil || err == command.ErrFaults {
			return cmp.Or(f.print(group, &records), err)
		}
		if q.After == 0 || !errors.Is(err, logquery.Again) && !errors.Is(err, remote.ErrUnavailable) {
			return err
		}
		if errors.Is(err, remote.ErrCutOff) {
			f.Warn(logquery.Advice, "the connection was lost after record %d; reconnecting", q.After)
		}
		if !chans.Sleep(f.Ctx, resumeAfter) {
			return nil
		}
	}
}

func (f *follower) print(group int, records *bytes.Buffer) (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if records.Len() > 0 && len(f.Groups) > 1 && group != f.group {
		f.group = group
		f.out, err = f.label(group)
	}
	if err == nil {
		_, err = records.WriteTo(f.out)
	}
	return err
}
