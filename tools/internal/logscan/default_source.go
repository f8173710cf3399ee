package logscan

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/choice"
	"github.com/millrace-mq/millrace/tools/internal/display"
)

// FindFolder returns the data folder of a command that has no remote broker. The system service's is the last choice, and never that of a
// command that would rewrite its files.
func FindFolder(c *cobra.Command) (choice.Choice, error) {
	chosen, err := choice.Folder(c.Flags())
	if err != nil || chosen.Origin != "" || exists(command.DataFolder()) {
		return chosen, err
	}
	advice := "specify the broker's data folder with --data"
	if c.Flag("url") != nil {
		advice += ", or its address with --url"
	}
	service := chosen.Address
	switch _, err := os.Stat(LogDir(service)); {
	case errors.Is(err, fs.ErrNotExist):
		return chosen, fmt.Errorf("there is no log in %s; %s", service, advice)
	case errors.Is(err, fs.ErrPermission):
		return chosen, fmt.Errorf("permission denied for the log in %s; use sudo", service)
	case rewritesFolder(c):
		return chosen, fmt.Errorf("this command changes a data folder; to choose the service's, add --data %s", service)
	}
	return chosen, nil
}

func rewritesFolder(c *cobra.Command) bool {
	repairs, _ := c.Flags().GetBool("repair")
	return repairs || c.Name() == "compact" || c.Name() == "rebuild-index"
}

// folderInstead returns this machine's data folder if it has a log, and MILLRACE_URL or a context has chosen a remote broker. Those settings
// outlast a command, and must not keep an operator from inspecting the files of a broker that is down.
func folderInstead(chosen choice.Choice) (choice.Choice, bool) {
	local, ok := chosen.Local()
	return local, ok && HasLog(local.Address)
}

// folderOf is [FindFolder], except that a command which only reads passes over a remote broker: see folderInstead.
func folderOf(c *cobra.Command) (choice.Choice, error) {
	if chosen, err := choice.Broker(c.Flags()); err == nil && !rewritesFolder(c) {
		if local, ok := folderInstead(chosen); ok {
			display.Warn(c, "reading the data folder %s, because this command cannot use %s", local.Address, chosen)
			return local, nil
		}
	}
	return FindFolder(c)
}
