package maintain

import (
	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
)

// CompactCommand is 'millrace log compact'.
func CompactCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "compact",
		Short: "remove consumed messages from the log; the broker must be stopped",
		Long: `Remove all records that no queue needs, and compress the rest. A running broker compacts only the files where it
pays off; this command compacts them all. It also removes history: consumed messages can no longer be searched or
replayed.

Like a restart, it deletes queues that do not survive one. It is safe to stop with Ctrl-C.`,
		Example: `
  millrace log compact --data /var/lib/millrace`,
	}
	data, asJSON := logscan.DataFlag(c), logscan.JSONFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		done, err := offline.Compact(c.Context(), *data, warningLogger(c))
		if err != nil {
			return err
		}
		out := c.OutOrStdout()
		if *asJSON {
			return display.JSON(out, map[string]any{
				"kind":         "compacted",
				"files_before": done.FilesBefore, "bytes_before": done.BytesBefore, "files": done.FilesAfter, "bytes": done.BytesAfter,
				"records_read": done.Records, "records_kept": done.Survivors,
			})
		}
		return display.Printf(out, "%s: %d bytes in %d files before, %d bytes in %d files now; %d records read, %d kept\n",
			logscan.LogDir(*data), done.BytesBefore, done.FilesBefore, done.BytesAfter, done.FilesAfter, done.Records, done.Survivors)
	}
	return c
}
