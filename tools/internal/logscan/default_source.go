package logscan

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/choice"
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
	repairs, _ := c.Flags().GetBool("repair")
	switch _, err := os.Stat(LogDir(service)); {
	case errors.Is(err, fs.ErrNotExist):
		return chosen, fmt.Errorf("there is no log in %s; %s", service, advice)
	case errors.Is(err, fs.ErrPermission):
		return chosen, fmt.Errorf("permission denied for the log in %s; use sudo", service)
	case repairs, c.Name() == "compact", c.Name() == "rebuild-index":
		return chosen, fmt.Errorf("this command changes a data folder; to choose the service's, add --data %s", service)
	}
	return chosen, nil
}
