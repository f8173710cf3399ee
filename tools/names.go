package tools

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection"
)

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

// selectionFlags gives a command the flags that select records, with what shells complete them with: names come from the
// log that --data says.
func selectionFlags(c *cobra.Command) *selection.Selection {
	s := selection.Flags(c.Flags())
	command.List(c, "kind", selection.Kinds()...)
	command.Values(c, "queue", func() []string { return queueNames(c, "") })
	command.Values(c, "exchange", func() []string { return exchangeNames(c) })
	command.Values(c, "vhost", func() []string { return vhostNames(c) })
	return s
}

// tellFailed warns of records for which --where failed, and returns the error that ended the selection early, if any.
func tellFailed(c *cobra.Command, filter *selection.Filter) error {
	if n, err := filter.Failed(); n > 0 {
		first, _, _ := strings.Cut(err.Error(), "\n") // behind it the expression is repeated
		tell(c, "--where failed for %d records, which were skipped; first error: %s", n, first)
	}
	return filter.Err()
}

// newest returns what exists in each group of the folder that the command's --data names. It skips logs that cannot be read.
func newest(c *cobra.Command) (all []*history.Topology) {
	data := c.Flag("data").Value.String()
	groups, _ := groupdir.List(data) // completion reports no errors
	for _, n := range groups {
		if t := lastTopology(c, groupdir.Path(data, n)); t != nil {
			all = append(all, t)
		}
	}
	return all
}

// queueNames are the names of the queues that exist, in one virtual host or in all of them.
func queueNames(c *cobra.Command, host string) (names []string) {
	for _, t := range newest(c) {
		names = append(names, queuesIn(t, host)...)
	}
	return sorted(names)
}

func queuesIn(t *history.Topology, host string) (names []string) {
	for q := range t.Queues() {
		if q.Exists() && q.Keeps == "" && (host == "" || q.Host == host) {
			names = append(names, q.Name)
		}
	}
	return names
}

func exchangeNames(c *cobra.Command) (names []string) {
	for _, t := range newest(c) {
		for id := range t.VHosts() {
			for x := range t.Router(id).Exchanges() {
				if x.Name != "" {
					names = append(names, x.Name)
				}
			}
		}
	}
	return sorted(names)
}

func vhostNames(c *cobra.Command) (names []string) {
	for _, t := range newest(c) {
		for _, name := range t.VHosts() {
			names = append(names, name)
		}
	}
	return sorted(names)
}

func sorted(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
