package operate

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

func statusCommand() *cobra.Command {
	c := &cobra.Command{Use: "status", Short: "show the status of a running broker", Example: "\n  millrace status\n  millrace status --url http://ann:secret@10.0.0.1:15672"}
	asJSON := jsonFlag(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, _ []string) error {
		var overview object
		var findings []object
		if err := a.do(ctx, http.MethodGet, path("overview"), nil, &overview); err != nil {
			return err
		}
		if err := a.do(ctx, http.MethodGet, path("attention"), nil, &findings); err != nil {
			return err
		}
		node, err := a.node(ctx)
		if err != nil {
			return err
		}
		text := statusText(overview, node) + findingsText(c, api.As[[]api.Finding](findings))
		return printAnswer(c.OutOrStdout(), *asJSON, object{"overview": overview, "node": node, "attention": findings}, text)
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
	t := api.As[api.ObjectTotals](o["object_totals"])
	line("totals", "%s, %s, %s, %s, %s", units.Count(t.Queues, "queue"), units.Count(t.Exchanges, "exchange"),
		units.Count(t.Connections, "connection"), units.Count(t.Channels, "channel"), units.Count(t.Consumers, "consumer"))
	memoryAlarm := onlyIf(n.flag("mem_alarm"), "; ALARM: publishers are blocked")
	diskAlarm := onlyIf(n.flag("disk_free_alarm"), "; ALARM: publishers are blocked until you free up space in "+terminal.Safe(n.text("db_dir")))
	line("memory", "%s used; limit %s%s", units.RoundSize(n.number("mem_used")), units.RoundSize(n.number("mem_limit")), memoryAlarm)
	line("disk", "%s free; minimum %s%s", units.RoundSize(n.number("disk_free")), units.RoundSize(n.number("disk_free_limit")), diskAlarm)
	if h := api.As[*api.HistoryReach](o["millrace_history"]); h != nil {
		line("history", "reaches back %s; undo %s; audit trail %s", ageOf(h.Messages), ageOf(h.Undo), ageOf(h.Audit))
	}
	if s := api.As[*api.BackupSummary](o["millrace_backup"]); s != nil {
		line("backup", "%s", backupText(s))
	}
	return b.String()
}

// ageOf formats the time since a time of the API.
func ageOf(text string) string {
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return "unknown"
	}
	return duration(max(time.Since(t), 0).Seconds())
}

// backupText describes a continuous backup in one line. The findings have the cause of a problem.
func backupText(s *api.BackupSummary) string {
	state := "up to date"
	switch {
	case s.Stopped:
		state = "STOPPED"
	case s.Gap:
		state = "has a gap"
	case s.NewestBaseAge == nil && s.Problem != "": // the target may have a base that could not be read
		state = "failing"
	case s.NewestBaseAge == nil:
		state = "no base backup yet"
	case s.OldestUnsentAge != nil:
		state = duration(float64(*s.OldestUnsentAge)) + " behind"
	case s.Problem != "":
		state = "failing"
	case s.Unverified:
		state = "not verified, because the target is slow"
	}
	if s.NewestRecordAge != nil {
		state += "; newest record " + duration(float64(*s.NewestRecordAge)) + " old"
	}
	if s.Line != "" {
		state += "; line " + terminal.Safe(s.Line)
	}
	return terminal.Safe(s.Target) + ": " + state
}

// clusterSummary describes the cluster of an overview in one line. It is empty for a single node.
func clusterSummary(overview object) string {
	s := api.As[*api.ClusterSummary](overview["millrace_cluster"])
	if s == nil {
		return ""
	}
	lead := "leader " + terminal.Safe(s.Leader)
	if s.Groups > 1 {
		lead = units.Count(s.Groups, "group")
	}
	return fmt.Sprintf("%s; %d of %d nodes are up, %d may fail", lead, s.Running, s.Nodes, max(0, s.MayFail))
}

func findingsText(c *cobra.Command, findings []api.Finding) string {
	if len(findings) == 0 {
		return "Nothing needs attention.\n"
	}
	var b strings.Builder
	t := terminal.Of(c.OutOrStdout())
	b.WriteString("Needs attention:\n")
	for i, f := range findings {
		where := ""
		if q := f.Queue; q != "" {
			where = "queue " + q + " in vhost " + f.VHost + ": "
		} else if v := f.VHost; v != "" {
			where = "vhost " + v + ": "
		}
		text := terminal.Safe(where + f.Text)
		if f.Urgent {
			text = t.Paint(terminal.Red, text)
		}
		b.WriteString(t.Fold("  " + text + "\n"))
		advice := completeAdvice(c, f)
		switch line := "    " + terminal.Safe(advice) + "\n"; {
		case i < len(findings)-1 && completeAdvice(c, findings[i+1]) == advice: // shared advice is printed once
		case strings.Contains(advice, "'millrace "): // a line break would split the command when it is pasted
			b.WriteString(line)
		default:
			b.WriteString(t.Fold(line))
		}
	}
	return b.String()
}

func attentionCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "attention", Short: "list current problems and how to fix them",
		Long: "List current problems and how to fix them. The exit code is 1 if a problem is urgent: clients are blocked or soon will be,\n" +
			"one more node failure would stop the cluster, or the continuous backup has stopped, is broken or is over an hour behind.",
	}
	asJSON := jsonFlag(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, _ []string) (err error) {
		var answer []object
		if err := a.do(ctx, http.MethodGet, path("attention"), nil, &answer); err != nil {
			return err
		}
		findings := api.As[[]api.Finding](answer)
		if *asJSON {
			err = printJSON(c.OutOrStdout(), answer...)
		} else {
			_, err = io.WriteString(c.OutOrStdout(), findingsText(c, findings))
		}
		if err == nil && slices.ContainsFunc(findings, func(f api.Finding) bool { return f.Urgent }) {
			return command.ErrFaults
		}
		return err
	})
}

func healthCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "health", Short: "check that the broker is serving clients and has no alarms",
		Long: "Check that the broker is serving clients and has no alarms. The exit code is 0 if it is healthy, and 1 otherwise.\n" +
			"In a cluster, this checks only the node that you connect to, whether or not it is the leader.",
	}
	asJSON := jsonFlag(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, _ []string) error {
		for _, check := range []string{"is-in-service", "local-alarms"} {
			if err := a.do(ctx, http.MethodGet, path("health", "checks", check), nil, nil); err != nil {
				return err
			}
		}
		return printAnswer(c.OutOrStdout(), *asJSON, object{"status": "ok"}, "ok\n")
	})
}
