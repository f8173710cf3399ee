package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// errUnread says that the output's reader has gone.
var errUnread = errors.New("the output pipe was closed")

// tidily wraps what a command does, so that it leaves nothing behind however it ends, and clears what an earlier one left
// that was killed. Brokers started for a run have folders of hundreds of megabytes, below data.
//
// A terminal that is closed and a pipe that nobody reads any more would end the process on the spot. Here they end the
// context, as Ctrl-C does: what was started is stopped, queues are deleted, folders are removed. A closed terminal says so
// several times, so it counts once.
func tidily(data *string, run func(ctx context.Context, c *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		ctx, cancel := context.WithCancelCause(c.Context())
		var watching sync.WaitGroup
		defer watching.Wait()
		defer cancel(nil)
		// While SIGPIPE is handled, a write to a closed pipe fails instead of killing the process.
		pipes := make(chan os.Signal, 1)
		signal.Notify(pipes, syscall.SIGPIPE)
		defer signal.Stop(pipes)
		if !signal.Ignored(syscall.SIGHUP) { // as nohup has it
			hangup, stop := signal.NotifyContext(ctx, syscall.SIGHUP)
			defer stop()
			ctx = hangup
		}

		watched := ctx
		watching.Go(func() { watchReader(watched, c.OutOrStdout(), cancel) })
		scratch.Clear(*data)
		err := run(ctx, c, args)
		if errors.Is(context.Cause(ctx), errUnread) {
			return errUnread
		}
		if left, ok := errors.AsType[load.Leftovers](err); ok && errors.Is(err, context.Canceled) { // the caller prints only "interrupted"
			fmt.Fprintf(c.ErrOrStderr(), "%s: %v\n", c.CommandPath(), left)
		}
		return err
	}
}

// watchReader ends the run when nobody reads what comes of it: nothing tells a program that writes nothing for minutes.
func watchReader(ctx context.Context, out io.Writer, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if terminal.Of(out).Broken() {
				cancel(errUnread)
			}
		}
	}
}
