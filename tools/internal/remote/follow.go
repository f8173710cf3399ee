package remote

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// resumeAfter is the pause before a tail is resumed.
const resumeAfter = 500 * time.Millisecond

// follower follows the logs of several groups at once.
type follower struct {
	broker  *Broker
	command *cobra.Command

	mu    sync.Mutex // for print, and the command's stderr
	print func(group int, records []byte) error
}

// Follow runs 'tail --follow' in groups until Ctrl-C or the first failure. It passes whole records to print, one call at a time. A tail
// that has begun resumes after a restart or a change of leader, and neither skips nor repeats a record.
func (b *Broker) Follow(c *cobra.Command, groups []int, call Call, print func(group int, records []byte) error) error {
	ctx, stop := context.WithCancelCause(c.Context())
	defer stop(nil)
	f := &follower{broker: b, command: c, print: print}
	var running sync.WaitGroup
	for _, group := range groups {
		running.Go(func() {
			if err := f.follow(ctx, group, call); err != nil {
				stop(err)
			}
		})
	}
	running.Wait()
	if c.Context().Err() != nil {
		return nil
	}
	return display.IgnoreClosedPipe(context.Cause(ctx))
}

func (f *follower) follow(ctx context.Context, group int, call Call) error {
	for {
		s, err := f.broker.open(ctx, f.command, group, call)
		if err == nil {
			err = f.copy(s, group, &call.after)
			s.Close()
		}
		if call.after == 0 || err != ErrAgain && !errors.Is(err, ErrUnavailable) {
			return err
		}
		if errors.Is(err, errCutOff) {
			f.mu.Lock()
			display.Warn(f.command, "the connection was lost after record %d; reconnecting", call.after)
			f.mu.Unlock()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(resumeAfter):
		}
	}
}

// copy prints output as soon as it is known to be complete up to a record, which it notes in after.
func (f *follower) copy(s *Stream, group int, after *uint64) (err error) {
	var records []byte
	for !s.ended && err == nil {
		frame := s.next()
		if terminal.Of(f.command.OutOrStdout()).Broken() {
			return syscall.EPIPE
		}
		records, *after = append(records, frame.Out...), max(*after, frame.After)
		f.mu.Lock()
		if complete := frame.After != 0 || frame.End == api.LogDone || frame.End == api.LogFaults; complete && len(records) > 0 {
			err, records = f.print(group, records), records[:0]
		}
		if frame.Err != nil {
			_ = display.Print(s.warnings, string(frame.Err)) // there is nowhere to report that
		}
		f.mu.Unlock()
	}
	return cmp.Or(err, s.err)
}
