package logscan

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection"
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

// QueryFlags gives a command the flags of a view, and returns the query that they set. It completes names from the log in --data.
func QueryFlags(c *cobra.Command, view logquery.View) *logquery.Query {
	q := logquery.New(view)
	q.Scope = logquery.WholeLog
	selection.AddFlags(c.Flags(), q.Flags(), &q.Selection)
	for flag, values := range map[string]func() []string{
		api.DecodeAsFlag: bodies.Choices,
		"queue":          func() []string { return QueueNames(c, logquery.First(q.VHosts)) },
		"exchange":       func() []string { return ExchangeNames(c) },
		"vhost":          func() []string { return VHostNames(c) },
	} {
		if c.Flag(flag) != nil {
			command.Values(c, flag, values)
		}
	}
	if c.Flag("kind") != nil {
		command.List(c, "kind", selection.Kinds()...)
	}
	return q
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
		if t := JobOf(c, nil, groupdir.Path(data, n)).LastTopology(); t != nil {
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
