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
	c := noun("cluster", "nodes of a cluster: status, transfer, remove, recover, secret",
		append([]*cobra.Command{clusterStatusCommand(), transferCommand(), removeNodeCommand()}, offline...)...)
	c.GroupID = command.GroupOperate
	return c
}

func clusterStatusCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "status", Short: "show the nodes, their roles and their lag",
		Long: "Show the nodes, their roles and their lag in records. Any node answers, also without a leader.\n" +
			"The exit code is 0 if a node may fail without stopping the cluster, and otherwise 1.",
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
		return "getting a copy"
	case !m.flag("caught_up"):
		return "behind"
	}
	return "up"
}

func printCluster(out io.Writer, status object) error {
	if status.text("cluster") == "" && status.text("role") == "leader" {
		_, err := io.WriteString(out, "This broker is a single node, so nothing is replicated. --cluster-peers makes it a node of a cluster.\n")
		return err
	}
	var members []object
	list, _ := status["members"].([]any)
	for _, item := range list {
		m, _ := item.(map[string]any)
		if m != nil && status.number("may_fail") < 0 { // without a leader, nothing is ahead
			m["caught_up"] = true
		}
		members = append(members, m)
	}
	if id := status.text("cluster"); id != "" {
		fmt.Fprintln(out, terminal.Safe(fmt.Sprintf("Cluster %s in term %.0f, as node %s sees it", id, status.number("term"), status.text("node"))))
	}
	if err := print(out, false, members, memberTable...); err != nil {
		return err
	}
	t, notes := terminal.Of(out), ""
	for _, m := range members {
		if why := m.text("unreachable"); why != "" {
			notes += terminal.Safe(fmt.Sprintf("Node %s runs, but %s.", m.text("name"), why)) + "\n"
		}
		if differs := text("", "differs").of(m); differs != "" {
			notes += terminal.Safe(fmt.Sprintf("Node %s has other settings than the leader: %s.", m.text("name"), differs)) + "\n"
		}
	}
	if waiting := status.text("waiting"); waiting != "" {
		notes += terminal.Safe(fmt.Sprintf("Node %s is not ready: %s.", status.text("node"), strings.TrimSuffix(waiting, "."))) + "\n"
	}
	_, err := io.WriteString(out, t.Fold(notes+redundancy(int(status.number("may_fail")), t)+"\n"))
	return err
}

// redundancy says how many more nodes may fail.
func redundancy(mayFail int, t terminal.Terminal) string {
	switch {
	case mayFail < 0:
		return t.Paint(terminal.Red, "This node knows no leader, so it serves no clients.")
	case mayFail == 0:
		return t.Paint(terminal.Red, "No node may fail: only a bare majority is up and has caught up.")
	case mayFail == 1:
		return "1 node may fail."
	}
	return fmt.Sprintf("%d nodes may fail.", mayFail)
}

func transferCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "transfer [NODE]", Short: "make another node the leader", Args: command.Args("[NODE]"),
		Long: "Make another node the leader. Without NODE the leader chooses one. All clients are disconnected, and no confirmed message\n" +
			"or acknowledgement is lost. A leader that is stopped with SIGTERM does this by itself.",
		Example: "\n  millrace cluster transfer\n  millrace cluster transfer mq-2",
	}
	asJSON := jsonFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		request, answer := object{}, object{}
		if len(args) == 1 {
			request["node"] = args[0]
		}
		if err := a.do(ctx, http.MethodPost, path("cluster", "transfer"), request, &answer); err != nil {
			return err
		}
		if *asJSON {
			return print(c.OutOrStdout(), true, []object{answer})
		}
		_, err := fmt.Fprintf(c.OutOrStdout(), "Node %s is the leader.\n", terminal.Safe(answer.text("leader")))
		return err
	})
}

func removeNodeCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "remove NODE", Short: "remove a node from the cluster for good", Args: command.Args("NODE"),
		Long: "Remove a node from the cluster for good. The node stops, and can only return with an empty data folder. The leader cannot be\n" +
			"removed, and neither can a node that the majority needs.\n\n" +
			"To replace a machine or a disk, remove nothing: start an empty node under the same name.",
		Example: "\n  millrace cluster remove mq-2",
	}
	asJSON := jsonFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		if err := a.do(ctx, http.MethodDelete, path("cluster", "members", args[0]), nil, nil); err != nil {
			return err
		}
		if *asJSON {
			return print(c.OutOrStdout(), true, []object{{"removed": args[0]}})
		}
		_, err := fmt.Fprintf(c.OutOrStdout(), "Node %s is removed. Take it out of --cluster-peers on the other nodes.\n", terminal.Safe(args[0]))
		return err
	})
}
