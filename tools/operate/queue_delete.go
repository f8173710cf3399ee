package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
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
	c.Flags().BoolVarP(&d.yes, "yes", "y", false, "delete the queues that --match selects")
	c.Flags().BoolVar(&d.ifEmpty, "if-empty", false, "delete a queue only if it has no messages")
	c.Flags().BoolVar(&d.ifUnused, "if-unused", false, "delete a queue only if it has no consumers")
	return run(c, d.run)
}

func (d *queueDeletion) run(ctx context.Context, c *cobra.Command, a *client, names []string) error {
	switch {
	case (len(names) == 0) == (d.match == ""):
		return command.Usagef("specify either queue names or --match")
	case len(names) > 0:
		return d.deleteAll(ctx, c, a, names)
	}
	queues, err := d.matching(ctx, a)
	if err != nil {
		return err
	}
	if names, err = d.keepToDryRun(ctx, c, a, queues); err != nil {
		return err
	}
	if d.yes {
		return d.deleteAll(ctx, c, a, names)
	}
	if *d.asJSON {
		return d.report(c, queues, true)
	}
	if len(queues) == 0 {
		note(c, "No queue in vhost %q matches.", *d.vhost)
		return nil
	}
	if err := printTable(c.OutOrStdout(), queues, text("NAME", "name"), number("MESSAGES", "messages"), number("CONSUMERS", "consumers")); err != nil {
		return err
	}
	_, err = fmt.Fprintf(c.OutOrStdout(), "Dry run: nothing was changed. Add --yes to delete %s.\n", units.Count(len(queues), "queue"))
	return err
}

// matching returns the queues that the flags select.
func (d *queueDeletion) matching(ctx context.Context, a *client) ([]object, error) {
	pattern, err := regexp.Compile(d.match)
	if err != nil {
		return nil, command.Usagef("invalid --match: %v", err)
	}
	var all []object
	err = a.do(ctx, http.MethodGet, path("queues", *d.vhost)+"?columns=name,messages,consumers&sort=name", nil, &all)
	return slices.DeleteFunc(all, func(q object) bool {
		return !pattern.MatchString(q.text("name")) || d.ifEmpty && q.number("messages") > 0 || d.ifUnused && q.number("consumers") > 0
	}), err
}

// keepToDryRun has the broker remember the queues of a dry run. With --yes it returns those that the dry run showed, or all if there was none.
func (d *queueDeletion) keepToDryRun(ctx context.Context, c *cobra.Command, a *client, queues []object) (names []string, err error) {
	for _, q := range queues {
		names = append(names, q.text("name"))
	}
	var answer api.QueueMatches
	err = a.send(ctx, false, http.MethodPost, path("queue-matches", *d.vhost), object{"match": d.match, "queues": names, "dry_run": !d.yes}, &answer)
	if r, ok := errors.AsType[*refused](err); ok {
		switch r.status {
		case http.StatusUnauthorized: // a user who may only list
			return names, nil
		case http.StatusRequestEntityTooLarge:
			note(c, "Too many queues match for the broker to remember a dry run; --yes deletes all matches.")
			return names, nil
		}
	}
	if answer.NoDryRun && len(answer.Queues) > 0 {
		noteNoDryRun(c)
	}
	noteSkipped(c, answer.Skipped, "queue")
	return answer.Queues, err
}

// noteSkipped reports the matches that a deletion leaves out.
func noteSkipped(c *cobra.Command, n int, item string) {
	if n > 0 {
		note(c, "Skipped %s that the dry run did not show. Repeat the command to delete all matches.", units.Count(n, item))
	}
}

// deleteOne returns the queue as it was just before its deletion. A queue that cannot be read is still deleted.
func (d *queueDeletion) deleteOne(ctx context.Context, a *client, name string) (object, error) {
	q, at := object{"name": name}, path("queues", *d.vhost, name)
	err := a.do(ctx, http.MethodGet, at, nil, &q)
	switch {
	case !a.dryRun:
		err = a.do(ctx, http.MethodDelete, fmt.Sprintf("%s?if-empty=%t&if-unused=%t", at, d.ifEmpty, d.ifUnused), nil, nil)
	case d.ifUnused && q.number("consumers") > 0:
		err = &refused{reason: "the queue is in use", names: []string{"queues"}}
	case d.ifEmpty && readyAndWaiting(q) > 0:
		err = &refused{reason: "the queue is not empty", names: []string{"queues"}}
	}
	return q, err
}

// deleteAll continues after a queue that the broker refuses to delete, and stops if the broker cannot be reached.
func (d *queueDeletion) deleteAll(ctx context.Context, c *cobra.Command, a *client, names []string) (result error) {
	var deleted []object
	for _, name := range names {
		q, err := d.deleteOne(ctx, a, name)
		if err != nil && len(names) == 1 && d.match == "" {
			return err
		}
		if _, isRefusal := errors.AsType[*refused](err); isRefusal {
			note(c, "Queue %q was not deleted: %v", name, a.explain(ctx, err))
			result = command.ErrFaults
			continue
		}
		if err != nil {
			result = err
			break
		}
		deleted = append(deleted, q)
	}
	err := d.report(c, deleted, a.dryRun)
	if i := slices.IndexFunc(deleted, func(q object) bool { return q.number("messages") > 0 }); i >= 0 {
		noteShortUndo(c, deleted[i])
	}
	for _, q := range deleted {
		if !q.flag("exclusive") {
			noteUndo(c, q.text("name"), "delete")
		}
	}
	return cmp.Or(result, err)
}

// report prints the totals, or a line of JSON for each queue.
func (d *queueDeletion) report(c *cobra.Command, queues []object, dryRun bool) error {
	var lines []object
	total := 0
	for _, q := range queues {
		total += int(q.number("messages"))
		lines = append(lines, object{"name": q["name"], "vhost": *d.vhost, "messages": q["messages"], "dry_run": dryRun})
	}
	if *d.asJSON {
		return printJSON(c.OutOrStdout(), lines...)
	}
	atLeast := onlyIf(slices.ContainsFunc(queues, func(q object) bool { return q["messages"] == nil }), "at least ")
	_, err := fmt.Fprint(c.OutOrStdout(), outcomeLine(c, units.Count(len(queues), "queue"), "deleted"), outcomeLine(c, atLeast+messages(total), "deleted"))
	return err
}
