package maintain

import (
	"context"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/internal/sys/owner"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/internal/choice"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// Offline holds the server's operations on a data folder. They fail if a broker is running on it.
type Offline struct {
	// Backup makes an empty or missing folder, given by its absolute path, a copy of the data folder.
	Backup func(ctx context.Context, data, to string, logger *slog.Logger) (control.Backup, error)
	// Compact removes the records that no queue needs. Unless all is set, it keeps those that an undo or a history-time needs.
	// Cancelling ctx leaves the folder consistent.
	Compact func(ctx context.Context, data string, all bool, logger *slog.Logger) (Compacted, error)
	// RebuildIndex renames the index and rebuilds it from the log. With repair, it skips messages
	// whose queues were named in damaged records.
	RebuildIndex func(data string, repair bool, logger *slog.Logger) (Rebuilt, error)
	// RestateIndex writes into the log what only the index may still know after a repair has removed records. It may be nil.
	RestateIndex func(data string, logger *slog.Logger) error
	// CheckRepair returns an error if the folder must not be repaired. It may be nil.
	CheckRepair func(data string) error
	// OpenContinuous opens a continuous backup. It may be nil.
	OpenContinuous func(restoring.Config) (restoring.Source, error)
}

// Compacted is the result of compacting a log.
type Compacted struct {
	FilesBefore, FilesAfter int
	BytesBefore, BytesAfter int64
	Records, Survivors      int // read from and kept in the rewritten files
}

// Rebuilt is the result of rebuilding an index.
type Rebuilt struct {
	Aside    string // the path of the old index; empty if there was none
	Replayed int    // records
	Queues   int
	Messages int
}

// warningLogger returns a logger that prints the server's warnings on a command's stderr.
func warningLogger(c *cobra.Command) *slog.Logger {
	return slog.New(slog.NewTextHandler(c.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// CompactCommand is 'millrace log compact'.
func CompactCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "compact",
		Short: "remove consumed messages from the log; the broker must be stopped",
		Long: `Remove all records that no queue needs, and compress the rest. A running broker compacts only the files where it
pays off; this command compacts them all. It also removes history, so consumed messages can no longer be searched,
replayed or restored. It keeps the audit trail, what a queue's history-time covers, and the messages of the purges
and deletions that can be undone. --all removes those messages too.

Like a restart, it deletes queues that do not survive one. It is safe to stop with Ctrl-C.`,
		Example: `
  millrace log compact --data /var/lib/millrace`,
	}
	data, asJSON := logscan.DataFlag(c), logscan.JSONFlag(c)
	all := c.Flags().Bool("all", false, "also give up every undo, and the history that history-time keeps")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := owner.Become(*data); err != nil {
			return err
		}
		done, err := offline.Compact(c.Context(), *data, *all, warningLogger(c))
		if err != nil {
			return err
		}
		choice.SayChangedFolder(c.ErrOrStderr(), *data)
		if err := updateFilters(c, *data); err != nil {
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
		return display.Printf(out, "%s: %d bytes in %s before, %d bytes in %s now; %s read, %d kept\n",
			logscan.LogDir(*data), done.BytesBefore, units.Count(done.FilesBefore, "file"), done.BytesAfter, units.Count(done.FilesAfter, "file"),
			units.Count(done.Records, "record"), done.Survivors)
	}
	return c
}

// RebuildCommand is 'millrace log rebuild-index'.
func RebuildCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "rebuild-index",
		Short: "rebuild the index from the log; the broker must be stopped",
		Long: `Rebuild the index from the log. The old index is kept as index.before-TIME; you can delete it. Also build the missing
filters, with which log explain finds a message without a scan.

If the start of the log is gone, some messages may be marked as redelivered although they were never delivered. Like
a restart, this deletes queues that do not survive one.`,
		Example: `
  millrace log rebuild-index --data /var/lib/millrace`,
	}
	data, asJSON := logscan.DataFlag(c), logscan.JSONFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := owner.Become(*data); err != nil {
			return err
		}
		done, err := offline.RebuildIndex(*data, false, warningLogger(c))
		if err != nil {
			return err
		}
		choice.SayChangedFolder(c.ErrOrStderr(), *data)
		if err := updateFilters(c, *data); err != nil {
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
		return display.Printf(out, "index rebuilt: %s, %s, %s replayed\n",
			units.Count(done.Queues, "queue"), units.Count(done.Messages, "message"), units.Count(done.Replayed, "record"))
	}
	return c
}

// updateFilters fails only if it is interrupted, because the folder works without filters.
func updateFilters(c *cobra.Command, data string) error {
	if err := lookup.Update(c.Context(), data); err != nil && c.Context().Err() == nil {
		display.Warn(c, "look-ups will scan a part of the log: %v", err)
	}
	return c.Context().Err()
}
