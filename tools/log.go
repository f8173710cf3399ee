package tools

import (
	"path/filepath"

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
	for _, looks := range []*cobra.Command{searchCommand(), lsCommand(), statCommand(), catCommand(), tailCommand(), explainCommand(), queueCommand(), bindingsCommand()} {
		command.OnlyLooks(looks)
		c.AddCommand(acrossGroups(looks))
	}
	c.AddCommand(acrossGroups(verifyCommand(offline)))
	c.AddCommand(acrossGroups(compactCommand(offline)), acrossGroups(rebuildCommand(offline)), acrossGroups(exportCommand()), importCommand())
	return c
}

// dataFlag gives a command --data and returns where its value will be.
func dataFlag(c *cobra.Command) *string {
	return command.DataFlag(c, "data `folder`")
}

// jsonFlag gives a command --json and returns where its value will be.
func jsonFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("json", false, "print JSON, one object per line")
}

// forceFlag gives a command --force, without which it overwrites nothing, and returns where its value will be.
func forceFlag(c *cobra.Command, what string) *bool {
	return c.Flags().BoolP("force", "f", false, what)
}

// logOf is the folder of a data folder's log.
func logOf(data string) string { return filepath.Join(data, "log") }
