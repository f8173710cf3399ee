package tools

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/inspect"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/maintain"
	"github.com/millrace-mq/millrace/tools/internal/transfer"
)

type (
	// Offline holds the server's operations on a data folder, for the commands that need a stopped broker.
	Offline = maintain.Offline
	// Compacted is the result of compacting a log.
	Compacted = maintain.Compacted
	// Rebuilt is the result of rebuilding an index.
	Rebuilt = maintain.Rebuilt
)

// LogCommand is 'millrace log'. offline serves the commands that change a data folder or read a continuous backup.
func LogCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "log",
		Short: "search and inspect the log",
		Long: `Search and inspect the log in a data folder. With --url, all except verify, compact and rebuild-index use a remote
broker instead. These commands are read-only and work while the broker is running, except for compact, rebuild-index
and verify --repair, which need a stopped broker.`,
		GroupID: command.GroupHistory,
	}
	c.AddCommand(inspect.SearchCommand(), inspect.LsCommand(), inspect.StatCommand(), inspect.CatCommand(),
		inspect.TailCommand(), inspect.ExplainCommand(), inspect.OutcomesCommand(), inspect.QueueCommand(), inspect.BindingsCommand())
	for _, child := range []*cobra.Command{maintain.VerifyCommand(offline), maintain.CompactCommand(offline), maintain.RebuildCommand(offline)} {
		run := child.RunE
		c.AddCommand(logscan.InGroups(child, nil, func(c *cobra.Command, _ *logscan.Logs) error { return run(c, nil) }))
	}
	c.AddCommand(transfer.ExportCommand(), transfer.ImportCommand())
	for _, child := range c.Commands() {
		if slices.Contains([]string{"search", "explain", "cat", "stat", "outcomes", "export"}, child.Name()) {
			logscan.AcceptBackup(child, offline.OpenContinuous)
		}
		if logquery.View(child.Name()).ReadsCold() {
			logscan.AcceptCold(child, offline.OpenContinuous)
		}
	}
	return c
}

// AuditCommand is 'millrace audit'.
func AuditCommand() *cobra.Command { return inspect.AuditCommand() }

// BackupCommand is 'millrace backup'.
func BackupCommand(offline Offline) *cobra.Command { return maintain.BackupCommand(offline) }

// RestoreCommand is 'millrace restore'. offline reads continuous backups.
func RestoreCommand(offline Offline) *cobra.Command { return maintain.RestoreCommand(offline) }

// TargetCommand is 'millrace target'. offline opens continuous backups.
func TargetCommand(offline Offline) *cobra.Command { return maintain.TargetCommand(offline) }

// ReplayCommand is 'millrace replay'. offline reads continuous backups.
func ReplayCommand(offline Offline) *cobra.Command {
	c := transfer.ReplayCommand()
	logscan.AcceptBackup(c, offline.OpenContinuous)
	logscan.AcceptCold(c, offline.OpenContinuous)
	return c
}

// MoveCommand is 'millrace move'.
func MoveCommand() *cobra.Command { return transfer.MoveCommand() }

// FileCommand is 'millrace file'.
func FileCommand() *cobra.Command { return transfer.FileCommand() }
