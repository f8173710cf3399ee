package inspect

import (
	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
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

// placeOption returns the --url, --data or --backup that a suggested command needs to find the same logs as c.
func placeOption(c *cobra.Command, logs *logscan.Logs) string {
	switch {
	case logs.Broker != nil && remote.IsURL(logs.Broker.String()):
		return " --url " + command.Quote(logs.Broker.String()) + command.Given(c, "tls-ca", "tls-insecure")
	case remote.CallerOf(c) != nil:
		return ""
	}
	return command.Given(c, "data", "backup", "key-file", "line")
}

// sourceOptions is groupOption, followed by --data, --backup or the --url of a remote caller.
func sourceOptions(c *cobra.Command) string {
	switch caller := remote.CallerOf(c); {
	case caller == nil:
		return groupOption(c) + command.Given(c, "data", "backup", "key-file", "line")
	case remote.IsURL(caller.URL):
		return groupOption(c) + " --url " + command.Quote(caller.URL)
	}
	return groupOption(c)
}
