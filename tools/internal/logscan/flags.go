package logscan

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// DataFlag gives a command --data and returns where its value will be.
func DataFlag(c *cobra.Command) *string {
	return command.DataFlag(c, "data `folder`")
}

// JSONFlag gives a command --json and returns where its value will be.
func JSONFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("json", false, "print JSON, one object per line")
}

// ForceFlag gives a command --force, without which it overwrites nothing, and returns where its value will be.
func ForceFlag(c *cobra.Command, what string) *bool {
	return c.Flags().BoolP("force", "f", false, what)
}

// FilterFlags gives a command the flags that select records. -n is short for --limit, unless the command has already taken it.
func FilterFlags(c *cobra.Command) *selection.Selection {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SortFlags = false
	s := selection.Flags(flags)
	flags.Lookup("vhost").Shorthand = "p"
	if c.Flags().ShorthandLookup("n") == nil {
		flags.Lookup("limit").Shorthand = "n"
	}
	c.Flags().AddFlagSet(flags)
	command.Values(c, api.DecodeAsFlag, bodies.Choices)
	return s
}

// DecodingFlags gives --decode-as and --schema to a command without [FilterFlags].
func DecodingFlags(c *cobra.Command) *bodies.Options {
	options := bodies.LogFlags(c.Flags())
	command.Values(c, api.DecodeAsFlag, bodies.Choices)
	return options
}

// SelectionFlags is [FilterFlags] with shell completion of the names in the log in --data.
func SelectionFlags(c *cobra.Command) *selection.Selection {
	s := FilterFlags(c)
	command.List(c, "kind", selection.Kinds()...)
	command.Values(c, "queue", func() []string { return QueueNames(c, "") })
	command.Values(c, "exchange", func() []string { return ExchangeNames(c) })
	command.Values(c, "vhost", func() []string { return VHostNames(c) })
	return s
}

// ReportFilter warns of records for which --where or decoding failed, and returns the error that ended the selection early, if any.
func ReportFilter(c *cobra.Command, filter *selection.Filter) error {
	if n, err := filter.Failed(); n > 0 {
		first, _, _ := strings.Cut(err.Error(), "\n") // the other lines repeat the expression
		display.Warn(c, "--where failed for %s (skipped); first error: %s", units.Count(n, "record"), first)
	}
	if u := filter.Undecoded(); u.Bodies > 0 {
		display.Warn(c, "warning: %s", terminal.Safe(u.Warning()))
	}
	if u := filter.Untold(); u.Messages > 0 {
		display.Warn(c, "warning: %s", u.Warning())
	}
	return filter.Err()
}

// lastTopologies returns the current topology of each group in --data. It skips logs that cannot be read.
func lastTopologies(c *cobra.Command) (all []*history.Topology) {
	chosen, err := FindFolder(c)
	if err != nil {
		return nil
	}
	data := chosen.Address
	groups, _ := groupdir.List(data) // completion reports no errors
	for _, n := range groups {
		if t := LastTopology(c, groupdir.Path(data, n)); t != nil {
			all = append(all, t)
		}
	}
	return all
}

// QueueNames returns the queues in --data for shell completion: those of one virtual host, or of all if host is empty.
func QueueNames(c *cobra.Command, host string) (names []string) {
	for _, t := range lastTopologies(c) {
		names = append(names, queuesIn(t, host)...)
	}
	return sortedUnique(names)
}

func queuesIn(t *history.Topology, host string) (names []string) {
	for q := range t.Queues() {
		if q.Exists() && q.Keeps == "" && (host == "" || q.Host == host) {
			names = append(names, q.Name)
		}
	}
	return names
}

// ExchangeNames returns the exchanges in --data for shell completion.
func ExchangeNames(c *cobra.Command) (names []string) {
	for _, t := range lastTopologies(c) {
		for id := range t.VHosts() {
			for x := range t.Router(id).Exchanges() {
				if x.Name != "" {
					names = append(names, x.Name)
				}
			}
		}
	}
	return sortedUnique(names)
}

// VHostNames returns the virtual hosts in --data for shell completion.
func VHostNames(c *cobra.Command) (names []string) {
	for _, t := range lastTopologies(c) {
		for _, name := range t.VHosts() {
			names = append(names, name)
		}
	}
	return sortedUnique(names)
}

func sortedUnique(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
