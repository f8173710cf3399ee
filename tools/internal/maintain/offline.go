package maintain

import (
	"context"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/server/control"
)

// Offline holds the server's operations on a data folder. They fail if a broker is running on it.
type Offline struct {
	// Backup makes an empty or missing folder, given by its absolute path, a copy of the data folder.
	Backup func(ctx context.Context, data, to string, logger *slog.Logger) (control.Backup, error)
	// Compact removes the records that no queue needs. Cancelling ctx leaves the folder consistent.
	Compact func(ctx context.Context, data string, logger *slog.Logger) (Compacted, error)
	// RebuildIndex renames the index and rebuilds it from the log. With repair, it skips messages
	// whose queues were named in damaged records.
	RebuildIndex func(data string, repair bool, logger *slog.Logger) (Rebuilt, error)
	// RestateIndex writes into the log what only the index may still know after a repair has removed records. It may be nil.
	RestateIndex func(data string, logger *slog.Logger) error
	// CheckRepair returns an error if the folder must not be repaired. It may be nil.
	CheckRepair func(data string) error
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
