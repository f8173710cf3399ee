package operate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/selection/timeflag"
	"github.com/millrace-mq/millrace/tools/terminal"
)

var lossKinds = []string{"purge", "delete", "reject", "seek", "cancel", "discard", "move", "expire", "drop", "limit", "replace", "dead-letter"}

var errNothingToUndo = command.Usagef("specify what to undo: a RECORD or --queue or --exchange, or a deleted --vhost")

func undoCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "undo [RECORD]", Short: "undo a purge, a deletion or another loss", Args: command.Args("[RECORD]"),
		Long: "Undo a purge, a queue deletion, a seek, a cancellation, a move, or a series of rejections, expiries, length-limit\n" +
			"drops or last-value replacements. Specify its log record, or use --queue for a queue's latest one. The messages\n" +
			"return to their original positions. A retry, a discard, and the deletion of an exchange or a binding can be undone too.\n" +
			"So can the deletion of MQTT sessions or retained messages, by its record. With only --vhost, a deleted virtual host returns.\n" +
			"The undo of a policy's change puts the former policy back, and restores what queues have lost by it.\n" +
			"'millrace audit' shows the record of each change. You need the permissions of the action that you undo, and permission to\n" +
			"read its queues. An undo that is not whole exits with 1. Without --yes, this is a dry run.",
		Example: "\n  millrace undo --queue billing\n  millrace undo --queue billing --kind purge --yes\n  millrace undo 1234 --yes\n  millrace undo --vhost shop",
	}
	kinds := strings.Join(lossKinds[:len(lossKinds)-1], ", ") + " or " + lossKinds[len(lossKinds)-1]
	queue := c.Flags().String("queue", "", "undo the latest loss of the queue with this `name`")
	kind := c.Flags().String("kind", "", "undo only this `kind`: "+kinds)
	exchange := c.Flags().String("exchange", "", "undo the latest deletion of the exchange with this `name`, or of a binding from it")
	upTo := c.Flags().Uint64("up-to", 0, "undo a series only up to this `record`")
	finished := c.Flags().Bool("include-finished", false, "also restore messages whose retried or moved copies consumers have taken")
	vhost, force := restoreFlags(c), forceFlag(c)
	request := func(args []string) (object, error) {
		ask := object{"queue": *queue, "kind": *kind, "exchange": *exchange, "include_finished": *finished, "force": *force}
		if c.Flag("up-to").Changed {
			ask["up_to"] = *upTo
		}
		switch {
		case *exchange != "" && *queue+*kind != "":
			return nil, command.Usagef("--exchange cannot be used with --queue or --kind")
		case *exchange != "" && (*finished || *upTo != 0):
			return nil, command.Usagef("--exchange cannot be used with --up-to or --include-finished")
		case *kind != "" && !slices.Contains(lossKinds, *kind):
			return nil, command.Usagef("--kind must be %s, not %q", kinds, *kind)
		case len(args) == 0 && *queue+*exchange == "" && (*kind != "" || !c.Flag("vhost").Changed):
			return nil, errNothingToUndo
		case len(args) == 0:
			return ask, nil
		}
		record, err := strconv.ParseInt(args[0], 10, 64)
		if err != nil || record < 1 {
			return nil, command.Usagef("%q is not a record number; use --queue to specify a queue", args[0])
		}
		ask["record"] = record
		return ask, nil
	}
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		ask, err := request(args)
		if err != nil {
			return err
		}
		outcome, err := sendUndo(ctx, c, a, *vhost, ask)
		if outcome == nil {
			return err
		}
		var u api.Undo
		_ = json.Unmarshal(outcome.Answer, &u) // the answers of all kinds begin like this one
		return cmp.Or(err, printRestore(c, outcome, exactUndo(c, &u), missedHints(c, &u)...))
	})
}

// sendUndo performs an undo. One that names neither a queue nor an exchange is that of the virtual host's deletion, unless the host exists
// and has the record.
func sendUndo(ctx context.Context, c *cobra.Command, a *client, vhost string, ask object) (*api.Plan, error) {
	first, named := errNothingToUndo, ask.text("queue")+ask.text("exchange")+ask.text("kind") != ""
	if named || ask["record"] != nil {
		outcome, err := a.restore(ctx, c, path("undo", vhost), ask)
		if first = err; named || !errors.As(err, new(*refused)) {
			return outcome, err
		}
	}
	outcome, err := a.restore(ctx, c, path("vhosts", vhost, "undo"), ask)
	if why, ok := errors.AsType[*refused](err); ok && why.status == http.StatusUnauthorized && ask["record"] != nil {
		return nil, first
	} else if ok && (isMissing(err) && !why.unnamed || why.status == http.StatusUnauthorized) {
		if host, _ := a.find(ctx, path("vhosts", vhost)); host != nil { // if that fails, err is the better answer
			return nil, first
		}
	}
	return outcome, err
}

// exactUndo returns the command that undoes what a dry run has shown, whatever is lost later.
func exactUndo(c *cobra.Command, u *api.Undo) string {
	words := []string{"undo", fmt.Sprint(u.Record)}
	if u.Queue != "" {
		words = append(words, "--queue", u.Queue)
	}
	if u.UpTo != 0 {
		words = append(words, "--kind", u.Kind, "--up-to", fmt.Sprint(u.UpTo))
	} else if u.Kind == "limit" {
		words = append(words, "--kind", u.Kind)
	}
	return command.Suggest(c, words...) + command.Given(c, "include-finished", "force")
}

// missedHints returns the commands that deliver what queues have missed since a record deleted their bindings.
func missedHints(c *cobra.Command, u *api.Undo) (lines []string) {
	rescue := command.Suggest(c, "rescue", "--from", fmt.Sprint(u.Record))
	if len(u.Missed) > 0 {
		lines = append(lines, "To deliver the missed messages: "+rescue)
	} else if !u.DryRun && (u.Kind == "unbind" || u.Kind == "delete-exchange") {
		lines = append(lines, "To deliver the messages that were unroutable meanwhile: "+rescue)
	}
	for _, name := range u.DroppedBy {
		lines = append(lines, "To return the dead letters: "+command.Suggest(c, "undo", "--queue", name, "--kind", "dead-letter"))
	}
	return lines
}

func rescueCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "rescue", Short: "route unroutable messages again after you have added a binding",
		Long: "Route unroutable messages again with the current bindings. Each message is routed once, in publishing order.\n" +
			"MQTT clients get messages from before their subscriptions only with --exchange or --key.\n" +
			"'millrace log cat --unroutable' lists the messages. Without --yes, this is a dry run.",
		Example: "\n  millrace rescue\n  millrace rescue --exchange shop --key order.created --yes",
	}
	c.Flags().String("exchange", "", "only messages published to the exchange with this `name`")
	key := c.Flags().String("key", "", "only messages with this routing `key`")
	from := c.Flags().Uint64("from", 0, "only messages from this `record` on; if it deleted bindings, also all that their queues have missed")
	vhost, force := restoreFlags(c), forceFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, _ []string) error {
		if strings.ContainsAny(*key, "*#+") {
			note(c, "Note: --key %s is not a pattern. It matches only that exact routing key.", command.Quote(*key))
		}
		ask := object{"from": max(*from, 1), "force": *force}
		for name, field := range map[string]string{"exchange": "exchange", "key": "routing_key"} {
			if flag := c.Flags().Lookup(name); flag.Changed {
				ask[field] = flag.Value.String()
			}
		}
		outcome, err := a.restore(ctx, c, path("rescue", *vhost), ask)
		if outcome == nil {
			return err
		}
		exact := command.Suggest(c, "rescue") + command.Given(c, "exchange", "key", "force") + onlyIf(*from > 0, fmt.Sprint(" --from ", *from))
		return cmp.Or(err, printRestore(c, outcome, exact))
	})
}

// restoreFlags gives c the flags of a command that puts messages from the history into queues, and returns that of the virtual host.
func restoreFlags(c *cobra.Command) *string {
	vhost := vhostFlag(c)
	jsonFlag(c)
	applyFlag(c)
	return vhost
}

func forceFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("force", false, "proceed even if another user has redeclared a deleted queue or exchange")
}

func applyFlag(c *cobra.Command) *bool {
	return c.Flags().BoolP("yes", "y", false, "apply the changes instead of doing a dry run")
}

// restore posts an action that is a dry run without --yes.
func (a *client) restore(ctx context.Context, c *cobra.Command, at string, ask object) (*api.Plan, error) {
	yes, _ := c.Flags().GetBool("yes")
	a.dryRun = !yes
	return a.perform(ctx, c, newAction(http.MethodPost, at, ask))
}

// printRestore prints the outcome of [client.restore] and some hints. exact is the command that applies a plan, without --yes.
func printRestore(c *cobra.Command, outcome *api.Plan, exact string, hints ...string) error {
	isPlan := outcome.Token != ""
	if outcome.Incomplete {
		defer command.Undone(c, "only a part was restored")
	}
	var answer object
	_ = json.Unmarshal(outcome.Answer, &answer) // an action that has stopped early has none
	if asJSON, _ := c.Flags().GetBool("json"); asJSON {
		return printJSON(c.OutOrStdout(), answer)
	}
	if answer["no_dry_run"] == true {
		noteNoDryRun(c)
	}
	if !isPlan {
		fmt.Fprintf(c.OutOrStdout(), "%s%s:\n", terminal.Safe(outcome.Title), placeOf(outcome.VHosts))
	}
	printPlan(c.OutOrStdout(), outcome, isPlan)
	switch {
	case isPlan:
		hints = append(hints, "Dry run: nothing was changed. To apply: "+exact+" --yes")
	case outcome.Incomplete:
	case !slices.ContainsFunc(outcome.Steps, func(s api.Step) bool { return s.Kind != api.Skips }):
		hints = append(hints, "No message was restored.")
	default:
		hints = append(hints, "Done.")
	}
	for _, line := range hints {
		fmt.Fprintln(c.OutOrStdout(), terminal.Safe(line))
	}
	if outcome.Undo.Command != nil {
		note(c, "To undo: %s", command.Suggest(c, outcome.Undo.Command...))
	}
	return nil
}

func noteNoDryRun(c *cobra.Command) {
	note(c, "Note: no dry run was found, so this acts on the current state. A dry run expires after 15 minutes, a restart or a change of leader.")
}

func queueSeek() *cobra.Command {
	c := &cobra.Command{
		Use: "seek NAME --to TIME", Short: "move a queue backwards or forwards in time; 'millrace undo' reverses it", Args: command.Args("NAME"),
		Long: "Move a queue to a time. Messages that were published at or after that time return, even if they were consumed, and older\n" +
			"ones are removed. A scheduled message counts from its due time. Unacked messages stay with their consumers.\n" +
			"Without --yes, this is a dry run.",
		Example: "\n  millrace queue seek billing --to 10m\n  millrace queue seek billing --to 2026-01-02T15:04:05.678Z --yes",
	}
	vhost := restoreFlags(c)
	to := c.Flags().String("to", "", "the `time` to move to: 10m or 2d (ago), 15:04:05.678 (today), 2026-01-02, RFC 3339 or now")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		at, err := seekTime(*to, time.Now())
		if err != nil {
			return err
		}
		ask := object{"to": at.UnixMilli(), "to_text": *to}
		if _, err := time.Parse(time.RFC3339, *to); err == nil { // an absolute time needs no remembered dry run
			delete(ask, "to_text")
		}
		outcome, err := a.restore(ctx, c, path("queues", *vhost, args[0], "seek"), ask)
		if outcome == nil {
			return err
		}
		if at.After(time.Now()) {
			note(c, "Note: --to %s is in the future, so the seek removes all messages that are due before then.", *to)
		}
		var seek api.Seek
		_ = json.Unmarshal(outcome.Answer, &seek) // the broker has encoded it
		return cmp.Or(err, printRestore(c, outcome, command.Suggest(c, "queue", "seek", args[0], "--to", seek.To)))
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
