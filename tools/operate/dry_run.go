package operate

import (
	"context"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// dryRunFlag gives c --dry-run. A command with --yes gets it from [run].
func dryRunFlag(c *cobra.Command) {
	c.Flags().Bool("dry-run", false, "show what would be done, and change nothing")
}

func isDryRun(c *cobra.Command) bool {
	on, _ := c.Flags().GetBool("dry-run") // false if there is no such flag
	return on
}

// outcomeLine returns a line such as "2 messages purged", or in a dry run "2 messages would be purged".
func outcomeLine(c *cobra.Command, subject, participle string) string {
	return terminal.Safe(subject) + onlyIf(isDryRun(c), " would be") + " " + participle + "\n"
}

// deleteObject deletes the object at a path. A dry run checks that it exists, and names it.
func deleteObject(ctx context.Context, c *cobra.Command, a *client, at, kind, name string) error {
	if !isDryRun(c) {
		return a.do(ctx, http.MethodDelete, at, nil, nil)
	}
	var o object
	if err := a.do(ctx, http.MethodGet, at, nil, &o); err != nil {
		return err
	}
	n := int(o.number("messages"))
	_, err := fmt.Fprint(c.OutOrStdout(), outcomeLine(c, fmt.Sprintf("%s %q", kind, name)+onlyIf(n > 0, " and its "+messages(n)), "deleted"))
	return err
}

// noteUndo prints the command that undoes a queue's latest loss of a kind. It prints nothing in a dry run.
func noteUndo(c *cobra.Command, queue, kind string) {
	if !isDryRun(c) {
		note(c, "To undo: %s", command.Suggest(c, "undo", "--queue", queue, "--kind", kind, "--yes"))
	}
}
