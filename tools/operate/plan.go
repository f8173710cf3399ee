package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// yesFlag gives c --yes for a command that acts at once unless its plan needs consent. [run] adds --dry-run.
func yesFlag(c *cobra.Command) {
	c.Flags().BoolP("yes", "y", false, "do not ask about a loss that is a side effect, or that cannot be undone")
}

// newAction returns an action whose body is encoded as JSON, except that a []byte is passed unchanged. body may be nil.
func newAction(method, at string, body any) *api.Action {
	action := &api.Action{Method: method, Path: at}
	if raw, ok := body.([]byte); ok {
		action.Body = raw
	} else if body != nil {
		action.Body, _ = json.Marshal(body) // values from flags, which all encode
	}
	return action
}

// act performs an action, or plans it in a dry run, and prints the outcome. With --json it prints the answer of the action's route.
func (a *client) act(ctx context.Context, c *cobra.Command, action *api.Action) error {
	return a.actAndCount(ctx, c, action, "", "")
}

// actAndCount is act, but prints the result's steps that have a verb as one line, such as "2 offsets deleted".
func (a *client) actAndCount(ctx context.Context, c *cobra.Command, action *api.Action, noun, verb string) error {
	outcome, err := a.perform(ctx, c, action)
	if outcome != nil && verb != "" && !a.dryRun {
		others := slices.DeleteFunc(outcome.Steps, func(s api.Step) bool { return s.Verb == verb })
		outcome.Steps, outcome.Unlisted = append(others, api.Step{Text: units.Count(outcome.Totals.ByVerb[verb], noun) + " " + verb}), 0
	}
	return a.report(c, outcome, err)
}

// report is the second half of act. outcome may be nil.
func (a *client) report(c *cobra.Command, outcome *api.Plan, err error) error {
	if outcome == nil {
		return err
	}
	asJSON, _ := c.Flags().GetBool("json") // false if there is no such flag
	switch {
	case !asJSON:
		printPlan(c.OutOrStdout(), outcome, a.dryRun)
	case outcome.Answer != nil:
		fmt.Fprintf(c.OutOrStdout(), "%s\n", outcome.Answer)
		if outcome.Incomplete {
			printPlan(c.ErrOrStderr(), outcome, false)
		}
	}
	return errors.Join(err, finish(c, outcome))
}

// perform returns an action's result, or its plan in a dry run. If the plan needs consent and c has no --yes, it asks at a terminal, and
// fails elsewhere. An action that has stopped early returns both a result and an error.
func (a *client) perform(ctx context.Context, c *cobra.Command, action *api.Action) (*api.Plan, error) {
	if a.dryRun {
		line, err := a.sendStage(ctx, c.ErrOrStderr(), api.PlanPrefix, action, http.Header{})
		return line.Plan, err
	}
	header := http.Header{}
	if yes, _ := c.Flags().GetBool("yes"); yes || a.consents {
		header.Set(api.TokenHeader, api.AnyPlan)
	} else if a.cautious && command.Interactive(c) {
		line, err := a.sendStage(ctx, c.ErrOrStderr(), api.PlanPrefix, action, header)
		if err == nil && (line.Plan.Totals.Lost > 0 || line.Plan.NeedsConsent) {
			err = askConsent(ctx, c, &line)
		}
		if err != nil {
			return nil, err
		}
		header.Set(api.TokenHeader, line.Plan.Token)
	}
	for {
		line, err := a.sendStage(ctx, c.ErrOrStderr(), api.ApplyPrefix, action, header)
		if line.Plan == nil {
			return line.Result, err
		}
		if err := askConsent(ctx, c, &line); err != nil {
			return nil, err
		}
		header.Set(api.TokenHeader, line.Plan.Token)
		header.Set(api.GrowthHeader, fmt.Sprint(line.Error == api.PlanChanged))
	}
}

// setQuietly is act for an action whose result would only repeat the command line.
func (a *client) setQuietly(ctx context.Context, c *cobra.Command, action *api.Action) error {
	outcome, err := a.perform(ctx, c, action)
	if a.dryRun {
		return a.report(c, outcome, err)
	}
	return err
}

// applyAtOnce performs an action whatever its plan is, as RabbitMQ's tools do. It prints its side effects and the parts that it skips.
func (a *client) applyAtOnce(ctx context.Context, stderr io.Writer, action *api.Action) (*api.Plan, error) {
	line, err := a.sendStage(ctx, stderr, api.ApplyPrefix, action, http.Header{api.TokenHeader: {api.AnyPlan}})
	if line.Result != nil {
		warnOfSideEffects(stderr, line.Result)
	}
	return line.Result, err
}

func warnOfSideEffects(stderr io.Writer, result *api.Plan) {
	for _, s := range result.Steps {
		if s.Kind == api.Skips || s.Kind == api.Loses && s.SideEffect {
			fmt.Fprintln(stderr, "warning:", terminal.Safe(s.Text))
		}
	}
}

// sendStage returns a line with a plan or a result, or an error, or a result and an error.
func (a *client) sendStage(ctx context.Context, stderr io.Writer, prefix string, action *api.Action, header http.Header) (api.PlanLine, error) {
	shown := false
	line, err := a.broker.Plan(ctx, prefix, action, header, func(text string) {
		if shown = terminal.Of(stderr).IsTerminal(); shown {
			fmt.Fprint(stderr, "\r\x1b[K", terminal.Safe(text))
		}
	})
	if shown {
		fmt.Fprint(stderr, "\r\x1b[K")
	}
	if refusal, ok := errors.AsType[*remote.Refusal](err); ok {
		if refusal.Status == http.StatusNotFound && omitsMissingObject(refusal) && a.lacksPlans(ctx) {
			return line, errors.New("the broker does not support plans, and nothing was changed; it is older than this program, so upgrade it")
		}
		return line, refusalOf(refusal, action.Method, action.Path)
	}
	if line.Result != nil {
		a.changed.Store(true)
		if line.Error != "" {
			err = errors.New(line.Reason)
		}
	}
	return line, err
}

// lacksPlans tells an unknown route from a missing object, which rabbitmqctl would count as deleted. A broker with plans gives a reason
// for a route that has none.
func (a *client) lacksPlans(ctx context.Context) bool {
	refusal, ok := errors.AsType[*remote.Refusal](a.broker.Do(ctx, http.MethodPost, api.PlanPrefix+"/rebalance/queues", nil, nil))
	return ok && omitsMissingObject(refusal)
}

// askConsent shows the plan of a refused apply, and returns an error unless the user agrees.
func askConsent(ctx context.Context, c *cobra.Command, refusal *api.PlanLine) error {
	var text strings.Builder
	question := "Go ahead?"
	if refusal.Error == api.PlanChanged {
		fmt.Fprintf(&text, "%s.\n", terminal.Safe(capitalized(refusal.Reason)))
		question = "Go ahead, even if these counts grow further?"
	}
	printPlan(&text, refusal.Plan, true)
	if command.Interactive(c) {
		return command.Confirm(ctx, c, text.String()+question, errors.New("nothing was changed"))
	}
	fmt.Fprint(c.ErrOrStderr(), text.String())
	return errors.New("nothing was changed; add --yes to accept these losses")
}

func capitalized(text string) string {
	return strings.ToUpper(text[:min(len(text), 1)]) + text[min(len(text), 1):]
}

// printPlan prints a plan in full, or the steps and notes of a result.
func printPlan(w io.Writer, p *api.Plan, isPlan bool) {
	say := func(format string, args ...any) { fmt.Fprintln(w, terminal.Safe(fmt.Sprintf(format, args...))) }
	indent := ""
	if isPlan {
		indent = "  "
		say("%s%s:", p.Title, placeOf(p.VHosts))
		for _, filter := range p.Filters {
			say("  only %s", filter)
		}
		if len(p.Steps) == 0 {
			say("  nothing would change")
		}
	}
	for _, s := range p.Steps {
		say("%s%s%s", indent, s.Text, onlyIf(len(p.VHosts) > 1 && s.VHost != "", fmt.Sprintf(" (vhost %q)", s.VHost)))
	}
	if p.Unlisted > 0 {
		say("%sand %s; in all, %s lost and %d sent", indent, units.Count(p.Unlisted, "more step"), messages(p.Totals.Lost), p.Totals.Sent)
	}
	if isPlan {
		for _, m := range p.Samples {
			say("  for example record %d, key %q: %s", m.Record, m.Key, m.Body)
		}
	}
	for _, text := range p.Notes {
		say("%s", text)
	}
	if isPlan && p.Undo.Text != "" {
		say("%s", p.Undo.Text)
	}
}

func placeOf(vhosts []string) string {
	switch len(vhosts) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf(" in vhost %q", vhosts[0])
	}
	return fmt.Sprintf(" in %d vhosts", len(vhosts))
}

// finish prints how to undo a result, and fails if that is incomplete. It does nothing for a plan.
func finish(c *cobra.Command, result *api.Plan) error {
	if result.Token != "" {
		return nil
	}
	if result.Undo.Reach == api.PartialUndo || result.Undo.Reach == api.NoUndo && result.Totals.Lost > 0 {
		note(c, "%s", result.Undo.Text)
	}
	if result.Undo.Command != nil {
		note(c, "To undo: %s", command.Suggest(c, result.Undo.Command...))
	}
	if result.Incomplete {
		if result.Rest != nil {
			if rest := api.As[struct{ Count, Limit int }](result.Rest.Body); rest.Count+rest.Limit > 0 { // a move has the one, a retry the other
				return fmt.Errorf("not all was done; for the rest, repeat the command with --limit %d", rest.Count+rest.Limit)
			}
		}
		return errors.New("not all was done; see above")
	}
	return nil
}

// set is act for an action that sets something. It prints nothing if that has only added settings.
func (a *client) set(ctx context.Context, c *cobra.Command, action *api.Action) error {
	outcome, err := a.perform(ctx, c, action)
	if outcome == nil || !a.dryRun && outcome.Notes == nil &&
		!slices.ContainsFunc(outcome.Steps, func(s api.Step) bool { return s.Kind != api.Sets }) {
		return err
	}
	printPlan(c.OutOrStdout(), outcome, a.dryRun)
	return errors.Join(err, finish(c, outcome))
}
