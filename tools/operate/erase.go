package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// erasurePoll is the time between two questions about an erasure.
const erasurePoll = 200 * time.Millisecond

const outOfReach = "Out of reach: one-off backups, archives, bridged brokers, folders that a restore has set aside, removed nodes, and the disks' free " +
	"blocks and snapshots. Delete those copies, run fstrim on each node, and revoke a leaked key."

// eraser holds the flags of 'millrace erase'.
type eraser struct {
	command         *cobra.Command
	query           *logquery.Query
	yes, asJSON     *bool
	status, guesses bool
	count, group    int
	wait            time.Duration
}

func eraseCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "erase [TEXT…]", Short: "erase messages from all queues, history and disks, for good", Args: command.Args("[TEXT…]"),
		Long: `Erase messages, with their dead letters and moved copies, from all queues, the history and the disks of all nodes.
There is no undo. Without --yes, this is a dry run.

A message must have each TEXT as whole words, in upper or lower case. An argument with several words is a phrase.
An address or a key is one word, so ann@example.org is not joann@example.org; --partial takes that too.
The filters are those of 'millrace log search'.

Nothing returns the messages once the erasure is logged. The command then waits until every node has rewritten its
files. It exits with 0 only if none has the bytes any more, and every body could be searched. A dry run
exits with 1 too if its search was not complete.`,
		Example: `
  millrace erase --message-id order-4711
  millrace erase sk_live_51Hx --yes
  millrace erase --selector "body.customer = 'c-981'" --vhost shop --yes
  millrace erase --status`,
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	e, flags := &eraser{command: c, query: logquery.New(logquery.Erasable), yes: applyFlag(c), asJSON: jsonFlag(c)}, c.Flags()
	flags.IntVar(&e.count, "count", 0, fmt.Sprintf("erase only if the selection has this `number` of messages; required above %d", api.EraseWithoutCount))
	flags.BoolVar(&e.guesses, "include-guesses", false, "also erase the possible copies that have no link, but the same id and body")
	flags.DurationVar(&e.wait, "wait", 2*time.Minute, "stop waiting if nothing changes for this long; the erasure goes on")
	flags.BoolVar(&e.status, "status", false, "show what still has the bytes of earlier erasures")
	selection.AddFlags(flags, e.query.Flags(), &e.query.Selection)
	flags.IntVar(&e.group, "group", 0, "use only the raft group with this `number` (default: those of --vhost, or all)")
	return run(c, e.run)
}

func (e *eraser) run(ctx context.Context, c *cobra.Command, a *client, words []string) error {
	ask, err := e.request(words)
	switch {
	case err != nil:
		return err
	case e.status && (ask != nil || *e.yes):
		return command.Usagef("--status takes no selection, and no --yes")
	case e.status:
		return e.printStatus(ctx, a)
	case ask == nil:
		return command.Usagef("the selection is empty; give TEXT, --message-id or a filter")
	}
	a.dryRun = !*e.yes
	outcome, err := a.perform(ctx, c, newAction(http.MethodPost, api.ErasePath+e.groupQuery(), ask))
	if err != nil {
		return err
	}
	answer := api.As[api.Erase](outcome.Answer)
	if !*e.asJSON {
		if len(outcome.Steps) > 0 {
			outcome.Steps[0].Text = messages(answer.Messages) + " to erase" // the nodes may take long over it
		}
		outcome.Notes = append(e.describeLists(&answer.Erasable), outcome.Notes...)
		printPlan(c.OutOrStdout(), outcome, a.dryRun)
	}
	if !answer.DryRun {
		return e.finish(ctx, a, &answer)
	} else if *e.asJSON {
		err = display.JSON(c.OutOrStdout(), answer)
	} else {
		e.print("Dry run: nothing was changed." + onlyIf(answer.Messages > 0, " To erase them for good, repeat the command with --yes"+
			onlyIf(answer.Messages > api.EraseWithoutCount, fmt.Sprint(" --count ", answer.Messages))))
	}
	if err == nil && len(answer.Doubts) > 0 {
		return errors.New("the search was not complete, so more messages may match")
	}
	return err
}

// request returns nil if the command line selects nothing.
func (e *eraser) request(words []string) (object, error) {
	filters := url.Values{} // with the empty ones, which the broker refuses: they must not widen the selection
	e.query.Flags().VisitAll(func(f *pflag.Flag) {
		if values := remote.FlagValues(e.command, f.Name); values != nil {
			filters[f.Name] = values
		}
	})
	if len(filters)+len(words) == 0 {
		return nil, nil
	}
	err := remote.Portable(filters, e.query.Decoding, time.Now())
	ask := object{"select": filters}
	if e.command.Flag("count").Changed {
		ask["count"] = e.count
	}
	if e.guesses {
		ask["include_guesses"] = true
	}
	if len(words) == 1 {
		ask["text"] = words[0]
	} else if len(words) > 1 {
		ask["text"] = words
	}
	return ask, err
}

func (e *eraser) groupQuery() string {
	return onlyIf(e.command.Flag("group").Changed, fmt.Sprint("?group=", e.group))
}

func (e *eraser) print(lines ...string) {
	for _, line := range lines {
		fmt.Fprintln(e.command.OutOrStdout(), terminal.Safe(line))
	}
}

func (e *eraser) describeLists(found *api.Erasable) []string {
	sure := found.Messages - found.Elsewhere
	if e.guesses {
		sure -= found.Guessed
	}
	lines := describeRecords(found.Shown, sure)
	if found.Guessed > 0 {
		lines = append(append(lines, "Guessed copies"+onlyIf(!e.guesses, ", which stay")+":"), describeRecords(found.Guesses, found.Guessed)...)
	}
	return lines
}

// describeRecords lists the first records of a number of messages.
func describeRecords(records []api.ErasedRecord, left int) (lines []string) {
	for _, r := range records {
		line := fmt.Sprintf("  record %d%s  %s  %s", r.LSN, onlyIf(r.Group > 0, fmt.Sprint(" of group ", r.Group)), r.Time, cmp.Or(strings.Join(r.Queues, ", "), "(no queue)"))
		if len(r.Offsets) > 0 {
			line += fmt.Sprintf("  %s from offset %d", messages(r.Messages), r.Offsets[0])
		}
		line += onlyIf(r.MessageID != "", "  id "+r.MessageID) + onlyIf(r.Why != "", "  ("+r.Why+")")
		lines, left = append(lines, line+onlyIf(len(r.WaitsIn) > 0, "  waits in "+strings.Join(r.WaitsIn, ", "))), left-r.Messages
		for _, match := range r.Matches {
			lines = append(lines, "    "+match)
		}
	}
	if left > 0 {
		lines = append(lines, fmt.Sprintf("  … and %d more", left))
	}
	return lines
}

// finish waits for an erasure, and says what has become of it.
func (e *eraser) finish(ctx context.Context, a *client, answer *api.Erase) error {
	left, err := e.await(ctx, a, answer.Erasures)
	leavesGuesses := answer.Guessed > 0 && !e.guesses
	complete := err == nil && len(holdersOf(left)) == 0 && len(answer.Doubts) == 0 && !leavesGuesses
	if *e.asJSON {
		if err := display.JSON(e.command.OutOrStdout(), struct {
			*api.Erase
			Complete   bool          `json:"complete"`
			Unfinished []api.Erasure `json:"unfinished"`
		}{answer, complete, append([]api.Erasure{}, left...)}); err != nil {
			return err
		}
	} else if answer.Messages > 0 {
		e.print(describeErased(answer, left, complete)...)
	}
	switch {
	case err != nil:
		return fmt.Errorf("the erasure goes on, but its progress is unknown: %w", err)
	case len(holdersOf(left)) > 0:
		return fmt.Errorf("the erasure is not finished, and goes on; to follow it: %s", command.Suggest(e.command, "erase", "--status"))
	case answer.Messages == 0:
		return errors.New("no message in the log matches; the nodes have only cleared their unused files")
	case leavesGuesses && len(answer.Doubts) == 0:
		return errors.New("the selected messages are gone from all nodes, but the guessed copies stay; erase those by their records, with --from and --to")
	case !complete:
		return errors.New("the messages that were found are gone from all nodes, but the search was not complete")
	}
	return nil
}

func describeErased(answer *api.Erase, left []api.Erasure, complete bool) (lines []string) {
	for _, holder := range holdersOf(left) {
		lines = append(lines, "Still held by "+holder)
	}
	if complete {
		lines = append(lines, fmt.Sprintf("Erased %s. No node has their bytes.", messages(answer.Messages)))
	}
	for _, u := range left {
		if u.InFlight > 0 {
			lines = append(lines, fmt.Sprintf("Consumers have received %s, which will not be delivered again.", units.Count(u.InFlight, "unacknowledged message")))
		}
	}
	if !answer.BackupExpires.IsZero() && len(holdersOf(left)) == 0 {
		lines = append(lines, fmt.Sprintf("The continuous backup leaves them out of reads and restores. Its last object with them expires by %s.", display.Time(answer.BackupExpires)))
	}
	lines = append(lines, outOfReach)
	for _, what := range answer.OutOfReach {
		lines = append(lines, "Also out of reach: "+what+".")
	}
	return lines
}

// await shows the progress of some erasures, until no node has their bytes or nothing changes. It returns those that are unfinished.
func (e *eraser) await(ctx context.Context, a *client, own []api.Erasure) (left []api.Erasure, err error) {
	var shown []string
	for began, changed := time.Now(), time.Now(); ; {
		left = nil
		for _, mine := range own {
			var all []api.Erasure
			if err = a.do(ctx, http.MethodGet, fmt.Sprint(api.ErasuresPath, "?group=", mine.Group), nil, &all); err != nil { // as during a fail-over
				break
			}
			left = append(left, slices.DeleteFunc(all, func(u api.Erasure) bool { return u.Record != mine.Record })...)
		}
		holders := holdersOf(left)
		if err == nil && !slices.ContainsFunc(left, mayProgress) || time.Since(changed) > e.wait {
			return left, err
		}
		if err == nil && !slices.Equal(holders, shown) && time.Since(began) > 2*time.Second {
			for _, holder := range holders {
				if !slices.Contains(shown, holder) {
					note(e.command, "Waiting for %s", holder)
				}
			}
			shown, changed = holders, time.Now()
		}
		select {
		case <-ctx.Done():
			return left, ctx.Err()
		case <-time.After(erasurePoll):
		}
	}
}

// mayProgress reports whether an erasure has a holder that can let go without an operator.
func mayProgress(u api.Erasure) bool {
	return slices.ContainsFunc(u.Holders, func(h api.Holder) bool { return !h.Stuck })
}

func holdersOf(erasures []api.Erasure) (lines []string) {
	for _, u := range erasures {
		for _, h := range u.Holders {
			if line := fmt.Sprintf("node %s%s: %s", h.Node, onlyIf(u.Group > 0, fmt.Sprint(", group ", u.Group)), h.What); !slices.Contains(lines, line) {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

func (e *eraser) printStatus(ctx context.Context, a *client) error {
	var all []api.Erasure
	if err := a.do(ctx, http.MethodGet, api.ErasuresPath+e.groupQuery(), nil, &all); err != nil {
		return err
	}
	holders := holdersOf(all)
	for _, u := range all {
		if *e.asJSON {
			if err := display.JSON(e.command.OutOrStdout(), u); err != nil {
				return err
			}
		}
	}
	for _, holder := range holders {
		if !*e.asJSON {
			e.print("Still held by " + holder)
		}
	}
	if len(holders) > 0 {
		return errors.New("an erasure is not finished")
	} else if !*e.asJSON {
		e.print("No node has the bytes of an erased message.")
	}
	return nil
}
