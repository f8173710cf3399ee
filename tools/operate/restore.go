package operate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/selection/timeflag"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// lossTitles has the kinds of losses, with the words that introduce each.
var lossTitles = map[string]string{
	"purge": "Purge of", "delete": "Deletion of", "reject": "Rejections in", "seek": "Seek of", "cancel": "Cancellation in",
	"expire": "Expiry in", "drop": "Length-limit drops in", "replace": "Replacements in", "move": "Move from",
	"dead-letter": "Dropped dead letters of", "discard": "Discard from", "limit": "Policy limit on",
}

const lossKinds = "purge, delete, reject, seek, cancel, discard, move, expire, drop, limit, replace or dead-letter"

func undoCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "undo [RECORD]", Short: "undo a purge, a deletion or another loss", Args: command.Args("[RECORD]"),
		Long: "Undo a purge, a queue deletion, a seek, a cancellation, a move, or a series of rejections, expiries, length-limit\n" +
			"drops or last-value replacements. Specify its log record, or use --queue for a queue's latest one. The messages\n" +
			"return to their original positions. A retry, a discard, and the deletion of an exchange or a binding can be undone too.\n" +
			"So can the deletion of MQTT sessions or retained messages, by its record. With only --vhost, a deleted virtual host returns.\n" +
			"A stream with a cold part gets back what a stricter policy has removed. An undo that is not whole exits with 1.\n" +
			"Without --yes, this is a dry run.",
		Example: "\n  millrace undo --queue billing\n  millrace undo --queue billing --kind purge --yes\n  millrace undo 1234 --yes\n  millrace undo --vhost shop",
	}
	queue := c.Flags().String("queue", "", "undo the latest loss of the queue with this `name`")
	kind := c.Flags().String("kind", "", "undo only this `kind`: "+lossKinds)
	exchange := c.Flags().String("exchange", "", "undo the latest deletion of the exchange with this `name`, or of a binding from it")
	upTo := c.Flags().Uint64("up-to", 0, "undo a series only up to this `record`")
	finished := c.Flags().Bool("include-finished", false, "also restore messages whose retried or moved copies consumers have taken")
	describe := func(answer object) []string {
		if answer["vhost"] != nil {
			return describeUndoneBulk(c, api.As[api.UndoneBulk](answer))
		}
		if answer["exchange"] != nil {
			return describeUndoneRoutes(c, api.As[api.UndoneRoutes](answer))
		}
		u := api.As[api.Undo](answer)
		return append(describeUndo(u), describeMisses(c, u.Misses, u.Record, u.DryRun)...)
	}
	return restoring(c, "undo", describe, exactUndo, func(args []string) (object, error) {
		ask := object{"queue": *queue, "kind": *kind, "exchange": *exchange, "include_finished": *finished}
		if c.Flag("up-to").Changed {
			ask["up_to"] = *upTo
		}
		switch {
		case *exchange != "" && *queue+*kind != "":
			return nil, command.Usagef("--exchange cannot be used with --queue or --kind")
		case *exchange != "" && (*finished || *upTo != 0):
			return nil, command.Usagef("--exchange cannot be used with --up-to or --include-finished")
		case *kind != "" && lossTitles[*kind] == "":
			return nil, command.Usagef("--kind must be %s, not %q", lossKinds, *kind)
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
	})
}

// exactUndo returns the command that undoes what a dry run has shown, whatever is lost later.
func exactUndo(c *cobra.Command, answer object) string {
	u := api.As[api.Undo](answer)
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

// describeMisses says what queues have missed since a record deleted their bindings, and how to deliver it.
func describeMisses(c *cobra.Command, m api.Misses, record uint64, dryRun bool) (lines []string) {
	from, when := fmt.Sprint(record), onlyIf(dryRun, " after the undo")
	for _, name := range slices.Sorted(maps.Keys(m.Missed)) {
		lines = append(lines, fmt.Sprintf("Queue %s has missed %s meanwhile.", name, messages(m.Missed[name])))
	}
	if len(m.Missed) > 0 {
		lines = append(lines, fmt.Sprintf("To deliver them%s: %s", when, command.Suggest(c, "rescue", "--from", from)))
	}
	for _, name := range slices.Sorted(maps.Keys(m.MissedByStream)) {
		lines = append(lines, fmt.Sprintf("Stream %s has missed %s since record %s. Only 'millrace replay --to-queue' can append them.", name, messages(m.MissedByStream[name]), from))
	}
	for _, name := range m.DroppedBy {
		lines = append(lines, fmt.Sprintf("Dead letters of queue %s reached no queue meanwhile. To return them to it: %s",
			name, command.Suggest(c, "undo", "--queue", name, "--kind", "dead-letter")))
	}
	if m.Gap != nil {
		lines = append(lines, "Further messages may have been missed; "+m.Gap.String())
	}
	return lines
}

// appendSideEffects appends what a restore does beyond its own messages.
func appendSideEffects(lines []string, r api.Restore) []string {
	lines = appendCounts(lines, []tally{
		{r.QueuedReplaced, "messages already in the queue that restored last values replace"},
		{r.QueuedDropped, "messages already in the queue that its length limit drops ('undo --kind drop' restores them)"},
	})
	for _, name := range r.LetterExchanges {
		lines = append(lines, "  messages that expire or are dropped at once are dead-lettered to exchange "+cmp.Or(name, "amq.default"))
	}
	return lines
}

func describeUndoneRoutes(c *cobra.Command, u api.UndoneRoutes) []string {
	lines := []string{fmt.Sprintf("Deletion of %sexchange %s, record %d, %s", onlyIf(u.Kind == "unbind", "a binding from "), u.Exchange, u.Record, u.Time)}
	for _, name := range u.Declares {
		lines = append(lines, "  to redeclare: exchange "+name)
	}
	lines = append(lines, fmt.Sprint("  bindings to restore: ", u.Bindings))
	for _, text := range u.Shown {
		lines = append(lines, "    "+text)
	}
	lines = appendCounts(lines, []tally{
		{u.BindingsLeftOut, "bindings skipped because one end no longer exists"},
		{u.BindingsWithheld, "bindings skipped because another user has redeclared one end (--force restores them)"},
	})
	lines = append(lines, describeMisses(c, u.Misses, u.Record, u.DryRun)...)
	if u.DryRun || len(u.Missed) > 0 {
		return lines
	}
	return append(lines, "To deliver the messages that were unroutable meanwhile: "+command.Suggest(c, "rescue", "--from", fmt.Sprint(u.Record)))
}

func describeUndo(u api.Undo) []string {
	seek := orZero(u.UndoneSeek)
	lines := []string{
		fmt.Sprintf("%s queue %s, record %d, %s", lossTitles[u.Kind], u.Queue, u.Record, u.Time),
		toRestore(u.QueueRestore),
	}
	if u.Kind == "seek" {
		lines = append(lines, "  to remove: "+messages(seek.Removed))
	}
	if u.Partial && !slices.Contains([]string{"purge", "delete", "seek", "limit"}, u.Kind) {
		lines = append(lines, "  partial undo; no longer in the history: at least "+messages(u.Missing))
	} else {
		lines = appendMissing(lines, u.Missing, u.ColdLosses)
	}
	if u.Partitions > 0 {
		lines[0] = fmt.Sprintf("Deletion of super stream %s, record %d, %s", u.Queue, u.Record, u.Time)
		lines = append(lines, fmt.Sprintf("  to redeclare: its exchange and %s, in all shards", units.Count(u.Partitions, "partition")))
	} else if u.DeclaresQueue {
		lines = append(lines, "  to redeclare: the queue, with its arguments")
	}
	if ms := u.QueueExpires; ms > 0 {
		lines = append(lines, fmt.Sprintf("  the queue expires again if it is unused for %v", units.Duration(time.Duration(ms)*time.Millisecond)))
	}
	copies := "dead letters"
	switch u.Kind {
	case "expire", "dead-letter":
		lines = append(lines, "  their TTL starts again")
	case "move":
		copies = "moved copies"
	}
	lines = appendCounts(lines, []tally{
		{u.Expired, "further messages that expire at once (--kind expire then restores them with a new TTL)"},
		{u.Parked, "of these, messages that are parked at once because their TTL has ended"},
		{u.ExpiredLeftOut, "messages skipped because their TTL has ended (their " + copies + " stay)"},
		{u.OverLimit, "messages skipped because of the length limit (undo again when there is room)"},
		{u.Replaced, "messages skipped because newer last values replace them"},
		{u.RepeatsLeftOut, "messages skipped because they have since come back to this queue or the one that they came from"},
		{u.FinishedLeftOut, "messages skipped because consumers have finished or are processing their copies (--include-finished restores them)"},
		{u.Finished, "messages to restore although consumers have finished or are processing their copies"},
		{u.Bindings, "bindings to restore"},
		{u.BindingsLeftOut, "bindings skipped because their exchange no longer exists"},
		{u.BindingsWithheld, "bindings skipped because another user has redeclared their exchange (--force restores them)"},
		{u.DeadLetters, copies + " to remove from their queues"},
	})
	for _, name := range slices.Sorted(maps.Keys(u.CopiesIn)) {
		lines = append(lines, fmt.Sprintf("    from queue %s: %d", name, u.CopiesIn[name]))
	}
	lines = appendCounts(appendSideEffects(lines, u.Restore), []tally{
		{u.DeadLettersLeftOut, copies + " that have already left their queues or remain in a stream"},
		{seek.UnackedLeftOut, "messages restored by the seek that stay because they are unacked"},
		{seek.ConsumedLeftOut, "messages restored by the seek that have already left the queue"},
	})
	if len(u.OtherLosses) > 0 && u.DryRun {
		lines = append(lines, "Other recent losses of this queue:")
		for _, l := range u.OtherLosses {
			lines = append(lines, fmt.Sprintf("  %s, record %d, %s", l.Kind, l.Record, l.Time))
		}
	}
	return lines
}

// appendMissing appends a line for each reason why an undo is partial.
func appendMissing(lines []string, missing int, cold api.ColdLosses) []string {
	if n := missing - cold.ColdMissing; n > 0 {
		lines = append(lines, "  partial undo; no longer in the history: "+messages(n))
	}
	if cold.ColdMissing > 0 {
		lines = append(lines, "  partial undo; no longer in the history or the target of cold streams: "+messages(cold.ColdMissing))
	}
	if cold.ColdUnchecked != "" {
		lines = append(lines, "  the undo may be partial; cold messages cannot be checked: "+cold.ColdUnchecked)
	}
	return lines
}

// isWhole reports whether the answer to an undo leaves nothing out.
func isWhole(answer object) bool {
	if answer["vhost"] != nil {
		return new(api.As[api.UndoneBulk](answer)).IsWhole()
	}
	if answer["exchange"] != nil {
		return new(api.As[api.UndoneRoutes](answer)).IsWhole()
	}
	return new(api.As[api.Undo](answer)).IsWhole()
}

func toRestore(r api.QueueRestore) string {
	return fmt.Sprintf("  to restore: %s, %s", messages(r.Messages), units.RoundSize(r.Bytes))
}

// tally is a count and its label.
type tally struct {
	n     int
	label string
}

// appendCounts appends a line for each count that is not zero.
func appendCounts(lines []string, counts []tally) []string {
	for _, c := range counts {
		if c.n > 0 {
			lines = append(lines, fmt.Sprintf("  %s: %d", c.label, c.n))
		}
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
	exact := func(c *cobra.Command, _ object) string {
		return command.Suggest(c, "rescue") + command.Given(c, "exchange", "key", "force") + onlyIf(*from > 0, fmt.Sprint(" --from ", *from))
	}
	return restoring(c, "rescue", describeRescue, exact, func([]string) (object, error) {
		if strings.ContainsAny(*key, "*#+") {
			note(c, "Note: --key %s is not a pattern. It matches only that exact routing key.", command.Quote(*key))
		}
		ask := object{"from": max(*from, 1)}
		for name, field := range map[string]string{"exchange": "exchange", "key": "routing_key"} {
			if flag := c.Flags().Lookup(name); flag.Changed {
				ask[field] = flag.Value.String()
			}
		}
		return ask, nil
	})
}

func describeRescue(r api.Rescue) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(r.Queues)) {
		lines = append(lines, fmt.Sprintf("to queue %s: %s", name, messages(r.Queues[name])))
	}
	lines = appendCounts(lines, []tally{
		{r.Expired, "further messages that expire at once ('undo --kind expire' restores them)"},
		{r.OverLimit, "messages that length limits drop unless consumers take them ('undo --kind drop' restores them)"},
		{r.Replaced, "further messages that newer last values replace at once"},
	})
	lines = appendSideEffects(lines, r.Restore)
	if r.Gap != nil {
		lines = append(lines, r.Gap.String())
	}
	lines = append(lines, "still unroutable: "+messages(r.Left))
	return appendCounts(lines, []tally{
		{r.Forbidden, "skipped because you have no read permission for their exchange or topic"},
		{r.Withheld, "skipped because another user has redeclared their deleted queue or exchange (--force delivers them)"},
		{r.BeforeSubscription, "not for MQTT clients that subscribed later (--exchange or --key includes those)"},
	})
}

// restoring makes c put messages from the history into queues. Without --yes it is a dry run, and exact returns the command that applies it.
func restoring[T any](
	c *cobra.Command, endpoint string, describe func(T) []string, exact func(*cobra.Command, object) string, request func(args []string) (object, error),
) *cobra.Command {
	vhost, asJSON, yes := vhostFlag(c), jsonFlag(c), applyFlag(c)
	force := c.Flags().Bool("force", false, "proceed even if another user has redeclared a deleted queue or exchange")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		ask, err := request(args)
		if err != nil {
			return err
		}
		ask["dry_run"], ask["force"] = !*yes, *force
		var answer object
		at := path(endpoint, *vhost)
		if queue := ask.text("queue"); queue != "" && !a.administers(ctx) {
			at = path("queues", *vhost, queue, "messages", endpoint)
		}
		if endpoint == "undo" && ask.text("queue")+ask.text("exchange")+ask.text("kind") == "" {
			err = sendUndo(ctx, a, *vhost, ask, &answer)
		} else {
			err = a.send(ctx, *yes, http.MethodPost, at, ask, &answer)
		}
		if err != nil {
			return err
		}
		return printEffects(c, answer, describe, exact(c, answer), *asJSON, *yes)
	})
}

// administers reports whether the user is an administrator, or may be one.
func (a *client) administers(ctx context.Context) bool {
	var user struct{ Tags []string }
	return a.do(ctx, http.MethodGet, path("whoami"), nil, &user) != nil || slices.Contains(user.Tags, "administrator")
}

func applyFlag(c *cobra.Command) *bool {
	return c.Flags().BoolP("yes", "y", false, "apply the changes instead of doing a dry run")
}

// printEffects prints the answer to a request that was either applied or a dry run.
func printEffects[T any](c *cobra.Command, answer object, describe func(T) []string, exact string, asJSON, applied bool) error {
	partial := applied && c.Name() == "undo" && !isWhole(answer)
	if partial {
		defer command.Undone(c, "only a part of the loss was undone")
	}
	if asJSON {
		return printJSON(c.OutOrStdout(), answer)
	}
	if api.As[api.Restore](answer).NoDryRun {
		noteNoDryRun(c)
	}
	lines := describe(api.As[T](answer))
	switch u := api.As[api.Undo](answer); {
	case !applied:
		lines = append(lines, "Dry run: nothing was changed. To apply: "+exact+" --yes")
	case partial:
	case c.Name() == "undo" && u.Messages == 0 && u.RepeatsLeftOut > 0:
		lines = append(lines, "No message was restored.")
	default:
		lines = append(lines, "Done.")
	}
	for _, line := range lines {
		fmt.Fprintln(c.OutOrStdout(), terminal.Safe(line))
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
	vhost, asJSON, yes := vhostFlag(c), jsonFlag(c), applyFlag(c)
	to := c.Flags().String("to", "", "the `time` to move to: 10m or 2d (ago), 15:04:05.678 (today), 2026-01-02, RFC 3339 or now")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		at, err := seekTime(*to, time.Now())
		if err != nil {
			return err
		}
		ask := object{"to": at.UnixMilli(), "to_text": *to, "dry_run": !*yes}
		if _, err := time.Parse(time.RFC3339, *to); err == nil { // an absolute time needs no remembered dry run
			delete(ask, "to_text")
		}
		var answer object
		if err := a.send(ctx, *yes, http.MethodPost, path("queues", *vhost, args[0], "seek"), ask, &answer); err != nil {
			return err
		}
		if at.After(time.Now()) {
			note(c, "Note: --to %s is in the future, so the seek removes all messages that are due before then.", *to)
		}
		exact := command.Suggest(c, "queue", "seek", args[0], "--to", answer.text("to"))
		return printEffects(c, answer, describeSeek, exact, *asJSON, *yes)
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
	for _, name := range slices.Sorted(maps.Keys(s.CopiesIn)) {
		lines = append(lines, fmt.Sprintf("  copies that stay in queue %s, and arrive a second time if they are retried: %d", name, s.CopiesIn[name]))
	}
	return appendCounts(appendSideEffects(lines, s.Restore), []tally{
		{s.UnackedLeftOut, "older messages that stay because they are unacked"},
		{s.WaitingLeftOut, "older messages that stay because they are due, retried or parked after that time"},
		{s.RepeatsLeftOut, "messages skipped because the queue would have them twice"},
		{s.Replaced, "further messages that newer last values replace at once"},
		{s.ExpiredLeftOut, "messages skipped because they have expired"},
	})
}
