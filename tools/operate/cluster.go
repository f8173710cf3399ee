package operate

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/choice"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// ClusterCommand is 'millrace cluster', with the subcommands that ask a running node. The caller adds those that work on files.
func ClusterCommand(offline ...*cobra.Command) *cobra.Command {
	for _, c := range offline {
		if c.Flag("data") != nil {
			changingFolder(c)
		}
	}
	c := noun("cluster", "manage the nodes of a cluster",
		append([]*cobra.Command{clusterStatusCommand(), transferCommand(), removeNodeCommand()}, offline...)...)
	c.GroupID = command.GroupOperate
	return c
}

// changingFolder makes a command name the data folder that it changes.
func changingFolder(c *cobra.Command) {
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		_, err := choice.Folder(c.Flags())
		return err
	}
	c.PostRun = func(c *cobra.Command, _ []string) {
		choice.SayChangedFolder(c.ErrOrStderr(), c.Flag("data").Value.String())
	}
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
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, _ []string) (err error) {
		var answer object
		if err := a.do(ctx, http.MethodGet, path("cluster"), nil, &answer); err != nil {
			return err
		}
		status := api.As[api.ClusterStatus](answer)
		if *asJSON {
			err = printJSON(c.OutOrStdout(), answer)
		} else {
			err = printCluster(c.OutOrStdout(), status)
		}
		if err == nil && status.MayFail < 1 {
			return command.ErrFaults
		}
		return err
	})
}

var memberTable = []column[api.MemberStatus]{
	left("NODE", func(m api.MemberStatus) string { return m.Name }),
	left("ROLE", func(m api.MemberStatus) string { return string(m.Role) }),
	left("STATE", memberState),
	right("LAG", func(m api.MemberStatus) string { return ifUp(m, fmt.Sprint(m.Lag)) }),
	wide(right("DISK FREE", func(m api.MemberStatus) string { return ifUp(m, units.RoundSize(m.DiskFree)) })),
	left("VERSION", func(m api.MemberStatus) string { return m.Version }),
	wide(left("ID", func(m api.MemberStatus) string { return m.ID })),
}

// ifUp hides a member's figure if it is unknown or stale.
func ifUp(m api.MemberStatus, figure string) string { return onlyIf(m.Up && m.ID != "", figure) }

func memberState(m api.MemberStatus) string {
	switch {
	case m.ID == "":
		return "not a member"
	case m.Unreachable != "":
		return "unreachable"
	case !m.Up:
		return "down"
	case m.Stopping:
		return "stopping"
	case m.Stalled != "":
		return "cannot commit"
	case m.RelayFault != "":
		return "cannot relay"
	case m.DiskFull:
		return "disk full"
	case m.Receiving:
		return "receiving copy"
	case !m.CaughtUp:
		return "behind"
	}
	return "up"
}

func printCluster(out io.Writer, status api.ClusterStatus) error {
	if status.Cluster == "" && status.Role == api.RoleLeader {
		_, err := io.WriteString(out, "This broker is a single node, so nothing is replicated. Use --cluster-peers to form a cluster.\n")
		return err
	}
	members := status.Members
	for i := range members {
		if status.MayFail < 0 { // without a leader, no node is behind
			members[i].CaughtUp = true
		}
	}
	if id := status.Cluster; id != "" {
		fmt.Fprintln(out, terminal.Safe(fmt.Sprintf("Cluster %s, term %d, as seen by node %s", id, status.Term, status.Node)))
	}
	if err := printTable(out, members, memberTable...); err != nil {
		return err
	}
	t, groups, summary := terminal.Of(out), status.Groups, redundancy
	if len(groups) > 0 {
		summary = groupRedundancy
	}
	notes, err := printPlacement(out, groups)
	if err != nil {
		return err
	}
	for _, m := range members {
		if why := m.Unreachable; why != "" {
			notes += terminal.Safe(fmt.Sprintf("Node %s is running, but %s.", m.Name, why)) + "\n"
		}
		if m.RelayFault != "" && m.Name != status.Node { // its own fault is why it is not ready
			notes += terminal.Safe(fmt.Sprintf("Node %s %s.", m.Name, m.RelayFault)) + "\n"
		}
		if differs := strings.Join(m.Differs, ", "); differs != "" {
			notes += terminal.Safe(fmt.Sprintf("Node %s differs from the leader in these settings: %s.", m.Name, differs)) + "\n"
		}
	}
	if waiting := status.Waiting; waiting != "" {
		notes += terminal.Safe(fmt.Sprintf("Node %s is not ready: %s.", status.Node, strings.TrimSuffix(waiting, "."))) + "\n"
	}
	verdict := summary(status.MayFail, t)
	switch {
	case status.MayFail < 0: // a missing leader is worse
	case slices.ContainsFunc(groups, isStalled):
		verdict = t.Paint(terminal.Red, "A group that cannot commit confirms no messages.")
	case api.WhyStalled(members) != "":
		verdict = t.Paint(terminal.Red, "The cluster confirms no messages.")
	}
	_, err = io.WriteString(out, t.Fold(notes+verdict+"\n"))
	return err
}

// redundancy says how many more nodes may fail.
func redundancy(mayFail int, t terminal.Terminal) string {
	switch {
	case mayFail < 0:
		return t.Paint(terminal.Red, "This node has no leader, so it cannot serve clients.")
	case mayFail == 0:
		return t.Paint(terminal.Red, "No redundancy: one more node failure will stop the cluster.")
	}
	return units.Count(mayFail, "node") + " may fail."
}

func transferCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "transfer [NODE]", Short: "transfer leadership to another node", Args: command.Args("[NODE]"),
		Long: "Transfer leadership to NODE, or to a node that the leader picks. All clients are disconnected, but no confirmed message\n" +
			"or acknowledgement is lost. It first waits for unacknowledged messages, for up to --cluster-handover-wait.\n" +
			"A leader does this automatically when it receives SIGTERM.\n\n" +
			"With several raft groups, only group 0 or that of --group is transferred, and only its clients are disconnected.",
		Example: "\n  millrace cluster transfer\n  millrace cluster transfer mq-2",
	}
	asJSON := jsonFlag(c)
	group := c.Flags().Int("group", 0, "`number` of the raft group")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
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
		t := api.As[api.Transfer](answer)
		of := onlyIf(t.Group != nil, fmt.Sprint(" of group ", orZero(t.Group)))
		return printAnswer(c.OutOrStdout(), *asJSON, answer, fmt.Sprintf("Node %s is the leader%s.\n", terminal.Safe(t.Leader), of))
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
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		action := newAction(http.MethodDelete, path("cluster", "members", args[0]), nil)
		if a.dryRun {
			return a.act(ctx, c, action)
		}
		result, err := a.perform(ctx, c, action)
		if err != nil {
			return err
		}
		field, message := "removed", "Node %s was removed. Remove it from --cluster-peers on the other nodes.\n"
		if result.Answer != nil {
			field = "leaving"
			message = "Node %s is leaving, and exits when its replicas have been copied. Then remove it from --cluster-peers on the other nodes.\n"
		}
		return printAnswer(c.OutOrStdout(), *asJSON, object{field: args[0]}, fmt.Sprintf(message, terminal.Safe(args[0])))
	})
}
