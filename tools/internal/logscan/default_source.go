package logscan

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/contexts"
)

// hasFolder reports whether the user has named a data folder, or the working directory has the default one.
func hasFolder(c *cobra.Command) bool {
	return c.Flags().Changed("data") || os.Getenv("MILLRACE_DATA") != "" || exists(command.DataFolder())
}

// defaultURL returns MILLRACE_URL, the URL of the current context, or "".
func defaultURL() string {
	saved, _ := contexts.Read() // an unreadable file selects no broker
	return cmp.Or(os.Getenv("MILLRACE_URL"), saved.URLs[saved.Current])
}

// FindFolder returns the data folder of a command that has no remote broker. The system service's is the last choice. It is not taken
// while the user's other commands go to a remote broker, or for a command that would rewrite its files.
func FindFolder(c *cobra.Command) (string, error) {
	if hasFolder(c) {
		return c.Flag("data").Value.String(), nil
	}
	advice := "specify the broker's data folder with --data"
	if c.Flag("url") != nil {
		advice += ", or its address with --url"
	}
	service := command.RunningDataFolder()
	repairs, _ := c.Flags().GetBool("repair")
	switch _, err := os.Stat(LogDir(service)); {
	case defaultURL() != "" && c.Flag("url") == nil:
		return "", fmt.Errorf("this command cannot use MILLRACE_URL or a context; run it on the broker's machine, and %s", advice)
	case defaultURL() != "":
		return "", fmt.Errorf("this command does not take its broker from MILLRACE_URL or a context; %s", advice)
	case errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("there is no log in %s; %s", service, advice)
	case errors.Is(err, fs.ErrPermission):
		return "", fmt.Errorf("permission denied for the log in %s; use sudo", service)
	case repairs, c.Name() == "compact", c.Name() == "rebuild-index":
		return "", fmt.Errorf("this command changes a data folder; to choose the service's, add --data %s", service)
	}
	return service, nil
}
