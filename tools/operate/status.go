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

func statusCommand() *cobra.Command {
	c := &cobra.Command{Use: "status", Short: "tell how a running broker is", Example: "\n  millrace status\n  millrace status --url http://guest@10.0.0.1:15672"}
	asJSON := jsonFlag(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, _ []string) error {
		var overview object
		var findings []object
		for _, ask := range []struct {
			at  string
			out any
		}{{"overview", &overview}, {"attention", &findings}} {
			if err := a.do(ctx, http.MethodGet, path(ask.at), nil, ask.out); err != nil {
				return err
			}
		}
		node, err := a.node(ctx)
		if err != nil {
			return err
		}
		if *asJSON {
			return print(c.OutOrStdout(), true, []object{{"overview": overview, "node": node, "attention": findings}})
		}
		_, err = io.WriteString(c.OutOrStdout(), statusText(overview, node)+findingsText(findings, terminal.Of(c.OutOrStdout())))
		return err
	})
}

func statusText(o, n object) string {
	var b strings.Builder
	line := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "  %-12s %s\n", name, fmt.Sprintf(format, args...))
	}
	fmt.Fprintf(&b, "Millrace %s, up %s\n", o.text("product_version"), duration(n.number("uptime")/1000))
	if summary := clusterSummary(o); summary != "" {
		line("cluster", "%s", summary)
	}
	line("messages", "%.0f ready, %.0f unacked", o.number("queue_totals.messages_ready"), o.number("queue_totals.messages_unacknowledged"))
	line("rates", "%.0f published, %.0f delivered, %.0f acked a second", o.number("message_stats.publish_details.rate"),
		o.number("message_stats.deliver_get_details.rate"), o.number("message_stats.ack_details.rate"))
	line("there are", "%.0f queues, %.0f exchanges, %.0f connections, %.0f channels, %.0f consumers", o.number("object_totals.queues"), o.number("object_totals.exchanges"),
		o.number("object_totals.connections"), o.number("object_totals.channels"), o.number("object_totals.consumers"))
	alarm := func(flag string) string {
		if n.flag(flag) {
			return ": PUBLISHERS ARE BLOCKED"
		}
		return ""
	}
	line("memory", "%s of %s%s", size(n.number("mem_used")), size(n.number("mem_limit")), alarm("mem_alarm"))
	blocked := alarm("disk_free_alarm")
	if blocked != "" {
		blocked += " until more is free in " + terminal.Safe(n.text("db_dir"))
	}
	line("disk", "%s free, %s are kept free%s", size(n.number("disk_free")), size(n.number("disk_free_limit")), blocked)
	return b.String()
}

// clusterSummary describes the cluster of an overview in one line. It is empty for a single node.
func clusterSummary(overview object) string {
	if overview.at("millrace_cluster") == nil {
		return ""
	}
	return fmt.Sprintf("%s leads, %.0f of %.0f nodes are up, %.0f may fail", terminal.Safe(overview.text("millrace_cluster.leader")),
		overview.number("millrace_cluster.running"), overview.number("millrace_cluster.nodes"), overview.number("millrace_cluster.may_fail"))
}

func findingsText(findings []object, t terminal.Terminal) string {
	if len(findings) == 0 {
		return "Nothing needs attention.\n"
	}
	var b strings.Builder
	b.WriteString("Needs attention:\n")
	for i, f := range findings {
		where := ""
		if q := f.text("queue"); q != "" {
			where = "queue " + q + " in vhost " + f.text("vhost") + ": "
		} else if v := f.text("vhost"); v != "" {
			where = "vhost " + v + ": "
		}
		text := terminal.Safe(where + f.text("text"))
		if f.flag("urgent") {
			text = t.Paint(terminal.Red, text)
		}
		fmt.Fprintf(&b, "  %s\n", text)
		if i == len(findings)-1 || findings[i+1].text("advice") != f.text("advice") { // once for several of a kind
			fmt.Fprintf(&b, "    %s\n", terminal.Safe(f.text("advice")))
		}
	}
	return t.Fold(b.String())
}

func attentionCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "attention", Short: "list what needs attention, and what to do",
		Long: "List what needs attention, and what to do. The exit code is 1 if clients are held up or soon will be,\nand if no node of a cluster may fail.",
	}
	asJSON := jsonFlag(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, _ []string) error {
		var findings []object
		if err := a.do(ctx, http.MethodGet, path("attention"), nil, &findings); err != nil {
			return err
		}
		if *asJSON {
			if err := print(c.OutOrStdout(), true, findings); err != nil {
				return err
			}
		} else if _, err := io.WriteString(c.OutOrStdout(), findingsText(findings, terminal.Of(c.OutOrStdout()))); err != nil {
			return err
		}
		for _, f := range findings {
			if f.flag("urgent") {
				return command.ErrFaults
			}
		}
		return nil
	})
}

func healthCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "health", Short: "check that the broker serves clients and no alarm is active",
		Long: "Check that the broker serves clients and no alarm is active. The exit code is 0 if so, else 1: for probes and scripts.\n" +
			"In a cluster it checks only the node that is asked, which need not be the leader.",
	}
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, _ []string) error {
		for _, check := range []string{"is-in-service", "local-alarms"} {
			if err := a.do(ctx, http.MethodGet, path("health", "checks", check), nil, nil); err != nil {
				return err
			}
		}
		fmt.Fprintln(c.OutOrStdout(), "ok")
		return nil
	})
}
