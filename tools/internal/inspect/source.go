package inspect

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/remote"
)

// locate finds the logs for a command that merges the results of all groups.
func locate(c *cobra.Command) (*logscan.Logs, error) {
	broker, err := logscan.Broker(c)
	if err != nil {
		return nil, err
	}
	return logscan.Locate(c, broker, nil)
}

// groupOption returns what a suggested command needs to read the same group as c: " --group N", or "" if there is only one.
func groupOption(c *cobra.Command) string {
	if !c.Flags().Changed("group") {
		return ""
	}
	return " --group " + c.Flag("group").Value.String()
}

// placeOption returns the --url or --data that a suggested command needs to find the same logs as c.
func placeOption(c *cobra.Command, logs *logscan.Logs) string {
	switch folder := logs.Folder(0); {
	case logs.Broker != nil:
		return " --url " + logs.Broker.String()
	case !c.Flags().Changed("data"), remote.CallerOf(c) != nil:
		return ""
	case strings.ContainsAny(folder, ` '"\&;()`):
		return " --data " + strconv.Quote(folder)
	default:
		return " --data " + folder
	}
}

// sourceOptions is groupOption, followed by the --url of a remote caller.
func sourceOptions(c *cobra.Command) string {
	if caller := remote.CallerOf(c); caller != nil && remote.IsURL(caller.URL) {
		return groupOption(c) + " --url " + caller.URL
	}
	return groupOption(c)
}
