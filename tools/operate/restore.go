package operate

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

func undoCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "undo [RECORD]", Short: "reverse a purge, a queue's deletion or a series of rejections", Args: command.Args("[RECORD]"),
		Long: "Reverse a purge, a queue's deletion or a series of rejections: the one in a record of the log, or the last one of a queue.\n" +
			"The same messages come back, at their places. Without --yes it only tells what it would do.",
		Example: "\n  millrace undo --queue billing\n  millrace undo --queue billing --kind purge --yes\n  millrace undo 1234 --yes",
	}
	queue := c.Flags().String("queue", "", "the last one of the queue of this `name`")
	kind := c.Flags().String("kind", "", "only this `kind`: purge, delete or reject")
	return restoring(c, "undo", describeUndo, func(args []string) (object, error) {
		ask := object{"queue": *queue, "kind": *kind}
		switch {
		case !slices.Contains([]string{"", "purge", "delete", "reject"}, *kind):
			return nil, command.Usagef("--kind is %q, not purge, delete or reject", *kind)
		case len(args) == 0 && *queue == "":
			return nil, command.Usagef("say what to undo: a RECORD, or --queue")
		case len(args) == 0:
			return ask, nil
		}
		record, err := strconv.ParseInt(args[0], 10, 64)
		if err != nil || record < 1 {
			return nil, command.Usagef("%q is not the number of a record; a queue is named with --queue", args[0])
		}
		ask["record"] = record
		return ask, nil
	})
}

func describeUndo(u object) []string {
	what := map[string]string{"purge": "Purge of", "delete": "Deletion of", "reject": "Rejections in"}[u.text("kind")]
	lines := []string{
		fmt.Sprintf("%s queue %s, record %.0f, %s", what, u.text("queue"), u.number("record"), u.text("time")),
		fmt.Sprintf("  back to the queue: %s, %s", messages(int(u.number("messages"))), size(u.number("bytes"))),
	}
	switch missing := messages(int(u.number("messages_missing"))); {
	case u.flag("partial") && u.text("kind") == "reject":
		lines = append(lines, "  only a part returns; no longer in the history: at least "+missing)
	case u.flag("partial"):
		lines = append(lines, "  only a part returns; no longer in the history: "+missing)
	}
	if u.flag("declares_queue") {
		lines = append(lines, "  declared again: the queue, with its arguments")
	}
	for _, count := range [][2]string{
		{"repeats_left_out", "messages left out because the queue has received them again"},
		{"bindings", "bindings made again"},
		{"bindings_left_out", "bindings whose exchange is gone"},
		{"bindings_withheld", "bindings left out because another user's exchange has the name now (--force makes them)"},
		{"dead_letters", "dead letters removed from their queues"},
		{"dead_letters_left_out", "dead letters that were consumed already, or stay in a stream"},
	} {
		if n := u.number(count[0]); n > 0 {
			lines = append(lines, fmt.Sprintf("  %s: %.0f", count[1], n))
		}
	}
	return lines
}

func rescueCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "rescue", Short: "deliver messages that no binding matched, now that there is one",
		Long: "Give messages that no binding matched to the queues that they reach now: each once, in the order of publishing.\n" +
			"'millrace log cat --unroutable' shows them. Without --yes it only tells what it would do.",
		Example: "\n  millrace rescue\n  millrace rescue --exchange shop --key order.created --yes",
	}
	c.Flags().String("exchange", "", "only messages published to the exchange of this `name`")
	c.Flags().String("key", "", "only messages with this routing `key`")
	return restoring(c, "rescue", describeRescue, func([]string) (object, error) {
		ask := object{}
		for name, field := range map[string]string{"exchange": "exchange", "key": "routing_key"} {
			if flag := c.Flags().Lookup(name); flag.Changed {
				ask[field] = flag.Value.String()
			}
		}
		return ask, nil
	})
}

func describeRescue(r object) (lines []string) {
	queues, _ := r.at("queues").(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(queues)) {
		n, _ := queues[name].(float64)
		lines = append(lines, fmt.Sprintf("to queue %s: %s", name, messages(int(n))))
	}
	lines = append(lines, "still unroutable: "+messages(int(r.number("left"))))
	if n := r.number("forbidden"); n > 0 {
		lines = append(lines, fmt.Sprintf("  you lack the read permission for their exchange or topic: %.0f", n))
	}
	if n := r.number("withheld"); n > 0 {
		lines = append(lines, fmt.Sprintf("  meant for a deleted queue whose name another user has taken (--force delivers them): %.0f", n))
	}
	return lines
}

// restoring makes a command that brings older messages to queues, and is a dry run unless it is told otherwise.
func restoring(c *cobra.Command, endpoint string, describe func(object) []string, request func(args []string) (object, error)) *cobra.Command {
	vhost, asJSON := vhostFlag(c), jsonFlag(c)
	yes := c.Flags().BoolP("yes", "y", false, "do it; without this flag nothing is changed")
	force := c.Flags().Bool("force", false, "go by names, even if another user has declared a deleted queue or exchange again")
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		ask, err := request(args)
		if err != nil {
			return err
		}
		ask["dry_run"], ask["force"] = !*yes, *force
		var answer object
		if err := a.do(ctx, http.MethodPost, path(endpoint, *vhost), ask, &answer); err != nil {
			return err
		}
		if *asJSON {
			return print(c.OutOrStdout(), true, []object{answer})
		}
		end := "Nothing was changed. Add --yes to do it."
		if *yes {
			end = "Done."
		}
		for _, line := range append(describe(answer), end) {
			fmt.Fprintln(c.OutOrStdout(), terminal.Safe(line))
		}
		return nil
	})
}
