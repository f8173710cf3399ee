package operate

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/selection/timeflag"
)

func queueSeek() *cobra.Command {
	c := &cobra.Command{
		Use: "seek NAME --to TIME", Short: "move a queue backwards or forwards in time; 'millrace undo' reverses it", Args: command.Args("NAME"),
		Long: "Move a queue to a time. Messages that were published at or after that time return, even if they were consumed, and older\n" +
			"ones are removed. A scheduled message counts from its due time. Unacked messages stay with their consumers.\n" +
			"Without --yes, this is a dry run.",
		Example: "\n  millrace queue seek billing --to 10m\n  millrace queue seek billing --to 2026-01-02T15:04:05.678Z --yes",
	}
	vhost, asJSON, yes := vhostFlag(c), jsonFlag(c), applyFlag(c)
	to := c.Flags().String("to", "", "the `time` to move to: 10m or 2d (ago), 15:04:05.678 (today), 2026-01-02, RFC 3339 or now")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		at, err := seekTime(*to, time.Now())
		if err != nil {
			return err
		}
		ask := object{"to": at.UnixMilli(), "to_text": *to, "dry_run": !*yes}
		var answer object
		if err := a.do(ctx, http.MethodPost, path("queues", *vhost, args[0], "seek"), ask, &answer); err != nil {
			return err
		}
		return printEffects(c, answer, describeSeek, *asJSON, *yes)
	})
}

// seekTime reads --to. A time of day that is still to come is refused: it would empty the queue, and yesterday is more likely meant.
func seekTime(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, command.Usagef("specify a time with --to: %s", timeflag.Forms)
	}
	m, err := timeflag.Parse(text, now)
	switch {
	case err != nil:
		return time.Time{}, command.Usagef("--to %v", err)
	case m.OfToday && m.First.After(now):
		return time.Time{}, command.Usagef("--to %s is in the future; did you mean 'yesterday %s'?", text, text)
	}
	return m.First, nil
}

func describeSeek(s api.Seek) []string {
	head := fmt.Sprintf("Seek of queue %s to %s", s.Queue, s.To) + onlyIf(s.Record > 0, fmt.Sprint(", record ", s.Record))
	lines := []string{head, toRestore(s.QueueRestore), "  to remove: " + messages(s.Removed)}
	return appendCounts(lines, []tally{
		{s.UnackedLeftOut, "older messages that stay because they are unacked"},
		{s.WaitingLeftOut, "older messages that stay because they are due, retried or parked after that time"},
		{s.RepeatsLeftOut, "messages skipped because the queue would have them twice"},
		{s.Replaced, "further messages that newer last values replace at once"},
		{s.ExpiredLeftOut, "messages skipped because they have expired"},
	})
}
