package operate

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// ClusterCommand is 'millrace cluster', with the subcommands that ask a running node. The caller adds those that work on files.
func ClusterCommand(offline ...*cobra.Command) *cobra.Command {
	c := noun("cluster", "manage the nodes of a cluster",
		append([]*cobra.Command{clusterStatusCommand(), transferCommand(), removeNodeCommand()}, offline...)...)
	c.GroupID = command.GroupOperate
	return c
}

func clusterStatusCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "status", Short: "show the nodes, their roles and their lag",
		Long: "Show the nodes, their roles and their lag in records. Any node can answer, even without a leader.\n" +
			"With several raft groups, also show each group's leader, replicas and virtual hosts.\n" +
			"The exit code is 0 if the cluster can survive the failure of a node, and 1 otherwise.",
		Example: "\n  millrace cluster status\n  millrace cluster status --url http://ann:secret@mq-1:15672",
	}
	asJSON := jsonFlag(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, _ []string) (err error) {
		var status object
		if err := a.do(ctx, http.MethodGet, path("cluster"), nil, &status); err != nil {
			return err
		}
		if *asJSON {
			err = print(c.OutOrStdout(), true, []object{status})
		} else {
			err = printCluster(c.OutOrStdout(), status)
		}
		if err == nil && status.number("may_fail") < 1 {
			return command.ErrFaults
		}
		return err
	})
}

var memberTable = []column{
	text("NODE", "name"), text("ROLE", "role"),
	{title: "STATE", of: memberState},
	ifUp(number("LAG", "lag")),
	wide(ifUp(column{title: "DISK FREE", right: true, of: func(m object) string { return size(m.number("disk_free")) }})),
	text("VERSION", "version"), wide(text("ID", "id")),
}

// ifUp leaves a column empty for a member whose figures are unknown or stale.
func ifUp(c column) column {
	of := c.of
	c.of = func(m object) string {
		if !m.flag("up") || m.text("id") == "" {
			return ""
		}
		return of(m)
	}
	return c
}

func memberState(m object) string {
	switch {
	case m.text("id") == "":
		return "not a member"
	case m.text("unreachable") != "":
		return "unreachable"
	case !m.flag("up"):
		return "down"
	case m.flag("disk_full"):
		return "disk full"
	case m.flag("receiving"):
		return "receiving copy"
	case !m.flag("caught_up"):
		return "behind"
	}
	return "up"
}

func printCluster(out io.Writer, status object) error {
	if status.text("cluster") == "" && status.text("role") == "leader" {
		_, err := io.WriteString(out, "This broker is a single node, so nothing is replicated. Use --cluster-peers to form a cluster.\n")
		return err
	}
	members := status.objects("members")
	for _, m := range members {
		if status.number("may_fail") < 0 { // without a leader, no node is behind
			m["caught_up"] = true
		}
	}
	if id := status.text("cluster"); id != "" {
		fmt.Fprintln(out, terminal.Safe(fmt.Sprintf("Cluster %s, term %.0f, as seen by node %s", id, status.number("term"), status.text("node"))))
	}
	if err := print(out, false, members, memberTable...); err != nil {
		return err
	}
	t, groups, summary := terminal.Of(out), status.objects("groups"), redundancy
	if len(groups) > 0 {
		summary = groupRedundancy
	}
	notes, err := printPlacement(out, groups)
	if err != nil {
		return err
	}
	for _, m := range members {
		if why := m.text("unreachable"); why != "" {
			notes += terminal.Safe(fmt.Sprintf("Node %s is running, but %s.", m.text("name"), why)) + "\n"
		}
		if differs := text("", "differs").of(m); differs != "" {
			notes += terminal.Safe(fmt.Sprintf("Node %s differs from the leader in these settings: %s.", m.text("name"), differs)) + "\n"
		}
	}
	if waiting := status.text("waiting"); waiting != "" {
		notes += terminal.Safe(fmt.Sprintf("Node %s is not ready: %s.", status.text("node"), strings.TrimSuffix(waiting, "."))) + "\n"
	}
	_, err = io.WriteString(out, t.Fold(notes+summary(int(status.number("may_fail")), t)+"\n"))
	return err
}

// redundancy says how many more nodes may fail.
func redundancy(mayFail int, t terminal.Terminal) string {
	switch {
	case mayFail < 0:
		return t.Paint(terminal.Red, "This node has no leader, so it cannot serve clients.")
	case mayFail == 0:
		return t.Paint(terminal.Red, "No redundancy: one more node failure will stop the cluster.")
	case mayFail == 1:
		return "1 node may fail."
	}
	return fmt.Sprintf("%d nodes may fail.", mayFail)
}

func transferCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "transfer [NODE]", Short: "transfer leadership to another node", Args: command.Args("[NODE]"),
		Long: "Transfer leadership to NODE, or to a node that the leader picks. All clients are disconnected, but no confirmed message\n" +
			"or acknowledgement is lost. A leader does this automatically when it receives SIGTERM.\n\n" +
			"With several raft groups, only group 0 or that of --group is transferred, and only its clients are disconnected.",
		Example: "\n  millrace cluster transfer\n  millrace cluster transfer mq-2",
	}
	asJSON := jsonFlag(c)
	group := c.Flags().Int("group", 0, "`number` of the raft group")
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		request, answer := object{}, object{}
		if c.Flags().Changed("group") {
			request["group"] = *group
		}
		if len(args) == 1 {
			request["node"] = args[0]
		}
		if err := a.do(ctx, http.MethodPost, path("cluster", "transfer"), request, &answer); err != nil {
			return err
		}
		if *asJSON {
			return print(c.OutOrStdout(), true, []object{answer})
		}
		of := ""
		if answer.at("group") != nil {
			of = fmt.Sprintf(" of group %.0f", answer.number("group"))
		}
		_, err := fmt.Fprintf(c.OutOrStdout(), "Node %s is the leader%s.\n", terminal.Safe(answer.text("leader")), of)
		return err
	})
}

func removeNodeCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "remove NODE", Short: "permanently remove a node from the cluster", Args: command.Args("NODE"),
		Long: "Permanently remove a node from the cluster. The node stops, and can rejoin only with an empty data folder. You cannot\n" +
			"remove the leader, or a node that is needed for a majority.\n\n" +
			"To replace a machine or a disk, do not remove the node: start an empty node with the same name.",
		Example: "\n  millrace cluster remove mq-2",
	}
	asJSON := jsonFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		var unfinished []byte
		if err := a.do(ctx, http.MethodDelete, path("cluster", "members", args[0]), nil, &unfinished); err != nil {
			return err
		}
		field, message := "removed", "Node %s was removed. Remove it from --cluster-peers on the other nodes.\n"
		if len(unfinished) > 0 {
			field = "leaving"
			message = "Node %s is leaving, and exits when its replicas have been copied. Then remove it from --cluster-peers on the other nodes.\n"
		}
		if *asJSON {
			return print(c.OutOrStdout(), true, []object{{field: args[0]}})
		}
		_, err := fmt.Fprintf(c.OutOrStdout(), message, terminal.Safe(args[0]))
		return err
	})
}
