package transfer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/republish"
)

const (
	retryAfter = 500 * time.Millisecond // the pause before a feed reconnects
	saveEvery  = time.Second            // how often it saves its place, at most
)

// feed is a replay with --follow. It sends each message as it is read, and after a failure reads again from the last one that was
// confirmed. So it skips none, but may repeat those whose confirms were lost.
type feed struct {
	*delivery
	live       liveSource
	unroutable bool // messages that reached no queue at the source are wanted too

	path  string
	place republish.Progress // all messages up to its LSN are confirmed; Newest is the time of that record, if it is known
	saved time.Time
	begun bool // the source has answered, so that a lost connection is no mistake in the command

	plan    *planner
	sender  *republish.Sender // nil while it is not connected
	result  republish.Result  // of the senders that have ended
	warning string            // the last one, which is not repeated
}

// checkFollow refuses the flags that make no sense for a replay without an end.
func checkFollow(c *cobra.Command) error {
	for _, flag := range []string{"archive", "backup", "from-url", "from-queue", "held", "at", "to", "limit", "no-headers", "dry-run"} {
		if c.Flags().Changed(flag) {
			return command.Usagef("--%s cannot be used with --follow", flag)
		}
	}
	return nil
}

// runFeed follows the log until Ctrl-C, which is its normal end.
func (r *replay) runFeed(c *cobra.Command) error {
	d, ctx := r.delivery, c.Context()
	f := &feed{delivery: d, live: &r.log, unroutable: r.selected.Unroutable, result: republish.Result{Unrouted: map[string]uint64{}}}
	if r.remote != nil {
		f.live = r.remote
	}
	err := f.load(republish.Progress{Source: d.source.String(), Selection: selectionText(c.Flags(), "follow"), Target: d.target(), Begun: r.log.now})
	err = cmp.Or(err, r.log.asOf(f.place.Begun))
	host := f.place.VHost
	if hosts := r.selected.VHosts; len(hosts) == 1 {
		host = hosts[0]
	}
	if err == nil && host != "" {
		err = d.takeHost(host)
	}
	if err == nil {
		err = f.checkDestination(ctx)
	}
	if err == nil && !r.yes && command.Interactive(c) {
		err = command.Confirm(ctx, c, "Send the selected messages to "+d.target()+" until you stop the command?", errors.New("nothing was sent"))
	}
	if err == nil {
		err = f.run(ctx)
	}
	if f.result.Publishes > 0 {
		defer d.chosen.SayChanged(c.ErrOrStderr())
	}
	if f.result.Last = f.place.LSN; f.begun {
		err = cmp.Or(err, f.save(), d.printResult(c.OutOrStdout(), &f.result, err))
	}
	if err = cmp.Or(err, d.source.finish()); err == nil && !d.isComplete(&f.result) {
		return command.ErrFaults
	}
	return err
}

// load reads the place of an earlier run. Without --progress-file that is among the user's settings, so that no restart leaves a gap.
func (f *feed) load(begin republish.Progress) (err error) {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", begin.Source, begin.Selection, begin.Target))
	f.config.Feed = fmt.Sprintf("%x", sum[:8])
	if f.path, f.config.Progress = f.config.Progress, ""; f.path == "" {
		folder, err := os.UserConfigDir()
		if f.path = filepath.Join(folder, "millrace", "replay-"+f.config.Feed+".json"); err == nil {
			err = os.MkdirAll(filepath.Dir(f.path), 0o700)
		}
		if err != nil {
			return fmt.Errorf("%w; name a file for the replay's place with --progress-file", err)
		}
	}
	f.place, err = republish.LoadProgress(f.path, begin)
	return err
}

// checkDestination finds a mistake in the destination before the first message, which may be far off.
func (f *feed) checkDestination(ctx context.Context) error {
	if f.absent != nil {
		return f.absent
	}
	if f.host == nil && !namesHost(f.url) { // the first message will name the virtual host
		conn, err := f.connect(ctx, f.address)
		if err != nil {
			return fmt.Errorf("connect to %s: %w", f.address.Host, err)
		}
		return conn.Close()
	}
	sender, err := make(senders).open(ctx, f.delivery, "")
	if err != nil {
		return err
	}
	return sender.Close()
}

func (f *feed) run(ctx context.Context) error {
	for {
		f.plan = newPlanner(&f.config) // the last one counts messages as sent that will be read again
		err := f.live.follow(ctx, f.next(), func(m *archive.Message) error {
			if isMark(m) {
				return f.reach(ctx, m)
			}
			return f.send(ctx, m)
		})
		f.disconnect(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case !f.begun || !mayPass(err):
			return err
		case !errors.Is(err, logquery.Again) && err.Error() != f.warning:
			f.warning = err.Error()
			display.Warn(f.command, "%s; trying again after record %d", command.Line(f.explainRefusal(err)), f.place.LSN)
		}
		if !chans.Sleep(ctx, retryAfter) {
			return nil
		}
	}
}

// next returns the first record that has yet to be sent whole, or 0 if the feed has no place yet.
func (f *feed) next() segment.LSN {
	if p := &f.place; p.LSN == 0 || p.Following > 0 {
		return p.LSN
	}
	return f.place.LSN + 1
}

// mayPass reports whether an error may be gone at the next attempt: a lost connection, a restart, a change of leader or a full queue.
func mayPass(err error) bool {
	if closed, ok := errors.AsType[*client.Closed](err); ok {
		return closed.Code == amqp.ConnectionForced || closed.Code == amqp.InternalError
	}
	_, full := errors.AsType[*client.Refused](err)
	_, network := errors.AsType[*net.OpError](err)
	return full || network || slices.ContainsFunc([]error{
		logquery.Again, remote.ErrUnavailable, client.ErrDisconnected, io.EOF, io.ErrUnexpectedEOF, net.ErrClosed,
		os.ErrDeadlineExceeded, context.DeadlineExceeded,
	}, func(known error) bool { return errors.Is(err, known) })
}

// send takes the next message of the log.
func (f *feed) send(ctx context.Context, m *archive.Message) (err error) {
	if f.place.Covers(m) || f.config.IsOwnCopy(m) || m.Flags&segment.FlagUnroutable != 0 && len(m.Queues) == 0 && !f.unroutable {
		return nil
	}
	if err := f.takeHost(m.VHost); err != nil {
		return err
	}
	if f.plan.links.Len() >= maxFollowedCopies {
		f.plan.forgetCopies()
	}
	f.keepOnlyQueues(m)
	if !f.plan.add(m) {
		f.skipped.add(m)
		return nil
	}
	if f.sender == nil {
		f.config.Begin.Ahead = f.place.Ahead
		if f.sender, err = make(senders).open(ctx, f.delivery, ""); err != nil {
			return err
		}
	}
	m.Ready = time.Time{} // the destination holds a scheduled message back
	return f.sender.Send(ctx, m)
}

// reach moves the place to a mark, once all messages before it have arrived.
func (f *feed) reach(ctx context.Context, mark *archive.Message) error {
	p := &f.place
	if mark.LSN+1 < f.next() || mark.LSN == p.LSN && !mark.Time.IsZero() && !p.Newest.IsZero() && !mark.Time.Equal(p.Newest) {
		return fmt.Errorf("the log no longer has record %d as it was, so it has been restored or replaced; "+
			"remove %s, and start again with --since", p.LSN, f.path)
	}
	if f.sender != nil {
		if err := f.sender.Confirm(ctx); err != nil {
			return err
		}
	}
	if mark.LSN >= p.LSN {
		if mark.LSN > p.LSN {
			f.warning = ""
		}
		p.LSN, p.Following, p.Newest = mark.LSN, 0, mark.Time
	}
	if f.begun && time.Since(f.saved) < saveEvery {
		return nil
	}
	if err := f.save(); err != nil || f.begun {
		return err
	}
	f.begun = true
	display.Warn(f.command, "following the log after record %d; the place is kept in %s", p.LSN, f.path)
	return nil
}

// disconnect ends the sender, and moves the place past the messages that are certain to have arrived.
func (f *feed) disconnect(ctx context.Context) {
	if f.sender == nil {
		return
	}
	r, _ := f.sender.Finish(ctx) // the place says what must be sent again
	f.sender = nil
	f.result.Add(&r)
	if f.place.Ahead = r.Ahead; r.Lost() > 0 && !f.config.AllowUnrouted { // a returned message is confirmed too
		f.place.Ahead = nil
	}
	if p := &f.place; (r.Lost() == 0 || f.config.AllowUnrouted) && (r.Last > p.LSN || r.Last == p.LSN && r.Following < p.Following) {
		p.LSN, p.Following, p.Newest = r.Last, r.Following, time.Time{}
	}
}

func (f *feed) save() error {
	p := f.place
	if f.saved = time.Now(); f.host != nil {
		p.VHost = *f.host
	}
	p.Messages, p.Updated = p.Messages+f.result.Messages, f.saved.UTC().Truncate(time.Second)
	return p.Save(f.path)
}
