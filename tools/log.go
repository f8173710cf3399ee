package tools

import (
	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

// LogCommand is 'millrace log'. offline serves the commands that change a data folder.
func LogCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "log",
		Short: "search and inspect the log in a data folder",
		Long: `Search and inspect the log in a data folder. These commands are read-only and work while the broker is running,
except for compact, rebuild-index and verify --repair, which need a stopped broker.`,
		GroupID: command.GroupHistory,
	}
	for _, looks := range []*cobra.Command{SearchCommand(), LsCommand(), StatCommand(), CatCommand(), TailCommand(), ExplainCommand(), QueueCommand(), BindingsCommand()} {
		command.OnlyLooks(looks)
		c.AddCommand(acrossGroups(looks))
	}
	c.AddCommand(acrossGroups(VerifyCommand(offline)))
	c.AddCommand(acrossGroups(CompactCommand(offline)), acrossGroups(RebuildCommand(offline)), acrossGroups(ExportCommand()), ImportCommand())
	return c
}
