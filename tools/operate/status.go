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
	c := &cobra.Command{Use: "status", Short: "show the status of a running broker", Example: "\n  millrace status\n  millrace status --url http://ann:secret@10.0.0.1:15672"}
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
	line("messages", "%s", depthText(o))
	line("rates", "%s published, %s delivered, %s acked per second", o.rate("message_stats.publish"), o.rate("message_stats.deliver_get"), o.rate("message_stats.ack"))
	var totals []string
	for _, kind := range []string{"queue", "exchange", "connection", "channel", "consumer"} {
		totals = append(totals, count(int(o.number("object_totals."+kind+"s")), kind))
	}
	line("totals", "%s", strings.Join(totals, ", "))
	var memoryAlarm, diskAlarm string
	if n.flag("mem_alarm") {
		memoryAlarm = "; ALARM: publishers are blocked"
	}
	if n.flag("disk_free_alarm") {
		diskAlarm = "; ALARM: publishers are blocked until you free up space in " + terminal.Safe(n.text("db_dir"))
	}
	line("memory", "%s used; limit %s%s", size(n.number("mem_used")), size(n.number("mem_limit")), memoryAlarm)
	line("disk", "%s free; minimum %s%s", size(n.number("disk_free")), size(n.number("disk_free_limit")), diskAlarm)
	return b.String()
}

// clusterSummary describes the cluster of an overview in one line. It is empty for a single node.
func clusterSummary(overview object) string {
	if overview.at("millrace_cluster") == nil {
		return ""
	}
	lead := "leader " + terminal.Safe(overview.text("millrace_cluster.leader"))
	if groups := overview.number("millrace_cluster.groups"); groups > 1 {
		lead = count(int(groups), "group")
	}
	return fmt.Sprintf("%s; %.0f of %.0f nodes are up, %.0f may fail", lead,
		overview.number("millrace_cluster.running"), overview.number("millrace_cluster.nodes"), max(0, overview.number("millrace_cluster.may_fail")))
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
		if i == len(findings)-1 || findings[i+1].text("advice") != f.text("advice") { // shared advice is printed once
			fmt.Fprintf(&b, "    %s\n", terminal.Safe(f.text("advice")))
		}
	}
	return t.Fold(b.String())
}

func attentionCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "attention", Short: "list current problems and how to fix them",
		Long: "List current problems and how to fix them. The exit code is 1 if a problem is urgent: clients are blocked or soon will be,\nor one more node failure would stop the cluster.",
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
		Use: "health", Short: "check that the broker is serving clients and has no alarms",
		Long: "Check that the broker is serving clients and has no alarms. The exit code is 0 if it is healthy, and 1 otherwise.\n" +
			"In a cluster, this checks only the node that you connect to, whether or not it is the leader.",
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
