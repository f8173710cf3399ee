package operate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
)

// queueDeletion holds the flags of 'queue delete'.
type queueDeletion struct {
	vhost                  *string
	asJSON                 *bool
	match                  string
	ifEmpty, ifUnused, yes bool
}

func queueDelete() *cobra.Command {
	c := &cobra.Command{
		Use: "delete [NAME…]", Short: "delete queues and their messages", Args: command.Args("[NAME…]"),
		Long: "Delete queues and their messages, by name or by pattern. With --match, the queues are only listed until you add --yes.\n" +
			"'millrace undo' restores a deleted queue.",
		Example: "\n  millrace queue delete billing.old\n  millrace queue delete --match '^test\\.' --if-unused --yes",
	}
	d := &queueDeletion{vhost: vhostFlag(c), asJSON: jsonFlag(c)}
	c.Flags().StringVar(&d.match, "match", "", "select all queues whose name matches this regular `expression`")
	c.Flags().BoolVarP(&d.yes, "yes", "y", false, "delete the queues that --match selects; do not ask about a loss that is a side effect, or that cannot be undone")
	c.Flags().BoolVar(&d.ifEmpty, "if-empty", false, "delete a queue only if it has no messages")
	c.Flags().BoolVar(&d.ifUnused, "if-unused", false, "delete a queue only if it has no consumers")
	return run(c, d.run)
}

func (d *queueDeletion) run(ctx context.Context, c *cobra.Command, a *client, names []string) error {
	if (len(names) == 0) == (d.match == "") {
		return command.Usagef("specify either queue names or --match")
	}
	if _, err := regexp.Compile(d.match); err != nil {
		return command.Usagef("invalid --match: %v", err)
	}
	query := url.Values{"if-empty": {fmt.Sprint(d.ifEmpty)}, "if-unused": {fmt.Sprint(d.ifUnused)}}
	var actions []*api.Action
	for _, name := range names {
		actions = append(actions, newAction(http.MethodDelete, path("queues", *d.vhost, name)+"?"+query.Encode(), nil))
	}
	if d.match != "" {
		query.Set("match", d.match)
		actions, a.dryRun = append(actions, newAction(http.MethodDelete, path("queues", *d.vhost)+"?"+query.Encode(), nil)), !d.yes
	}
	var outcomes []*api.Plan
	var failed error
	for i, action := range actions {
		outcome, err := a.perform(ctx, c, action)
		if outcome != nil {
			outcomes = append(outcomes, outcome)
		}
		if _, isRefusal := errors.AsType[*refused](err); isRefusal && len(actions) > 1 {
			command.Undone(c, "queue %q was not deleted: %v", names[i], a.explain(ctx, err))
		} else if failed = err; err != nil {
			break
		}
	}
	if len(outcomes) == 0 {
		return failed
	}
	return cmp.Or(failed, d.report(c, outcomes, a.dryRun))
}

// report prints the plans, or else the totals of the results. With --json it prints a line for each queue.
func (d *queueDeletion) report(c *cobra.Command, outcomes []*api.Plan, dryRun bool) (err error) {
	var total api.QueueDeletions
	for _, p := range outcomes {
		var deleted api.QueueDeletions
		err = cmp.Or(err, json.Unmarshal(p.Answer, &deleted))
		total = append(total, deleted...)
		if !dryRun { // the totals stand for the queues
			p.Steps, p.Unlisted = slices.DeleteFunc(p.Steps, func(s api.Step) bool { return s.Kind == api.Loses && !s.SideEffect }), 0
		}
		out := c.OutOrStdout()
		if *d.asJSON || !dryRun {
			out = c.ErrOrStderr()
		}
		if !*d.asJSON || !dryRun {
			printPlan(out, p, dryRun)
		}
		err = cmp.Or(err, finish(c, p))
	}
	lost := 0
	for _, q := range total {
		lost += q.Messages
		if *d.asJSON {
			err = cmp.Or(err, printJSON(c.OutOrStdout(), object{"name": q.Name, "vhost": *d.vhost, "messages": q.Messages, "dry_run": dryRun}))
		}
	}
	switch {
	case *d.asJSON:
	case !dryRun:
		fmt.Fprintf(c.OutOrStdout(), "%s deleted\n%s deleted\n", units.Count(len(total), "queue"), messages(lost))
	case d.match != "" && len(total) > 0:
		fmt.Fprintf(c.OutOrStdout(), "Dry run: nothing was changed. Add --yes to delete %s.\n", units.Count(len(total), "queue"))
	}
	return err
}
