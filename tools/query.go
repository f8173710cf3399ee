package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/inspect"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/transfer"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// Reader returns the runner with which a broker answers queries from its data folder, in the calling process. offline reaches the cold
// parts of streams, and version is that of the program. The runner has a goroutine for the heartbeat of each query.
func Reader(data, version string, offline Offline) logquery.Runner {
	return func(ctx context.Context, q *logquery.Query, emit logquery.Emit) error {
		running, stop := context.WithCancelCause(ctx)
		var mu sync.Mutex
		j := &logscan.Job{Query: q, Data: data, AtLeader: true, Ctx: running, Now: time.Now(), Place: logscan.URLOption(q.Output.URL)}
		j.Emit = func(f logquery.Frame) error {
			mu.Lock()
			defer mu.Unlock()
			if running.Err() == nil {
				if err := emit(f); err != nil {
					stop(err)
				}
			}
			return context.Cause(running)
		}
		j.Out = terminal.Remote(frameWriter(j.Emit), q.Output.Width).Coloured(q.Output.Colours)
		if q.View.ReadsCold() {
			j.OpenCold = offline.OpenContinuous
		}
		var beating sync.WaitGroup
		beating.Go(func() { beat(running, j.Emit) })
		err := answer(logscan.LogOf(j), version)
		interrupted := context.Cause(running) // a tail takes that for its normal end
		stop(nil)
		beating.Wait()
		return cmp.Or(interrupted, queryError(err))
	}
}

func answer(l *logscan.Logs, version string) error {
	if !l.Scope.All && !l.View.TakesScope() {
		return fmt.Errorf("%s cannot be limited to some queues", l.View)
	}
	view := map[logquery.View]logscan.View{
		logquery.Plan:   transfer.Plan,
		logquery.Export: func(j *logscan.Job) error { return transfer.Export(j, version) },
	}[l.View]
	if view == nil {
		return inspect.Answer(l)
	}
	return l.Answer(view)
}

func beat(ctx context.Context, emit logquery.Emit) {
	for beats := time.Tick(logquery.HeartbeatEvery); emit(logquery.Frame{}) == nil; {
		select {
		case <-ctx.Done():
		case <-beats:
		}
	}
}

// queryError gives a command's error the kind that a query has for it.
func queryError(err error) error {
	if failed, ok := errors.AsType[*fs.PathError](err); ok && !command.IsUsage(err) {
		return fmt.Errorf("the broker cannot read its log: %w", failed.Err)
	}
	switch {
	case err == nil:
		return nil
	case err == command.ErrFaults:
		return logquery.Faults
	case command.IsUsage(err):
		return logquery.Usagef("%s", command.Line(err))
	}
	return logquery.EndOf(err).End.Errorf("%s", command.Line(err))
}

// frameBytes is the most output in one frame.
const frameBytes = 32 << 10

// frameWriter sends output as frames.
type frameWriter logquery.Emit

// Write implements io.Writer.
func (emit frameWriter) Write(p []byte) (n int, err error) {
	for piece := range slices.Chunk(p, frameBytes) {
		if err := emit(logquery.Frame{Out: piece}); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}
