package tools

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

// LogCommand is 'millrace log'. offline is for those of its commands that change a data folder.
func LogCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "log",
		Short: "inspect the log of a data folder",
		Long: "Inspect the log of a data folder. The broker may run meanwhile, and the data stays as it is. Only compact,\n" +
			"rebuild-index and verify --repair change it, and need the broker to be stopped.",
		GroupID: command.GroupHistory,
	}
	for _, looks := range []*cobra.Command{searchCommand(), lsCommand(), statCommand(), catCommand(), tailCommand(), explainCommand(), queueCommand(), bindingsCommand()} {
		command.OnlyLooks(looks)
		c.AddCommand(looks)
	}
	c.AddCommand(verifyCommand(offline))
	c.AddCommand(compactCommand(offline), rebuildCommand(offline), exportCommand(), importCommand())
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
