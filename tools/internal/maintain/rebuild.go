package maintain

import (
	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
)

// RebuildCommand is 'millrace log rebuild-index'.
func RebuildCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "rebuild-index",
		Short: "rebuild the index from the log; the broker must be stopped",
		Long: `Rebuild the index from the log. The old index is kept as index.before-TIME; you can delete it.

If the start of the log is gone, some messages may be marked as redelivered although they were never delivered. Like
a restart, this deletes queues that do not survive one.`,
		Example: `
  millrace log rebuild-index --data /var/lib/millrace`,
	}
	data, asJSON := logscan.DataFlag(c), logscan.JSONFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		done, err := offline.RebuildIndex(*data, false, warningLogger(c))
		if err != nil {
			return err
		}
		out := c.OutOrStdout()
		if *asJSON {
			return display.JSON(out, map[string]any{
				"kind":  "rebuilt",
				"aside": done.Aside, "records_replayed": done.Replayed, "queues": done.Queues, "messages": done.Messages,
			})
		}
		if done.Aside != "" {
			_ = display.Printf(out, "old index kept as %s\n", done.Aside)
		}
		return display.Printf(out, "index rebuilt: %d queues, %d messages, %d records replayed\n", done.Queues, done.Messages, done.Replayed)
	}
	return c
}
