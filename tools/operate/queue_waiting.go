package operate

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

// waitStates are the reasons for which a message waits. A queue's field messages_STATE counts each.
var waitStates = []string{"scheduled", "retrying", "parked"}

// waitingIn returns the number of waiting messages in a queue or in totals.
func waitingIn(o object) (n int) {
	for _, state := range waitStates {
		n += int(o.number("messages_" + state))
	}
	return n
}

// depthText summarizes the totals of an overview. It mentions waiting messages only if there are any.
func depthText(overview object) string {
	text := fmt.Sprintf("%.0f ready, %.0f unacked", overview.number("queue_totals.messages_ready"), overview.number("queue_totals.messages_unacknowledged"))
	for _, state := range waitStates {
		if n := overview.number("queue_totals.messages_" + state); n > 0 {
			text += fmt.Sprintf(", %.0f %s", n, state)
		}
	}
	return text
}

// waitingSelection holds the flags that select waiting messages.
type waitingSelection struct {
	vhost                *string
	asJSON               *bool
	states, ids, records []string
}

func waitingFlags(c *cobra.Command) *waitingSelection {
	s := &waitingSelection{vhost: vhostFlag(c), asJSON: jsonFlag(c)}
	c.Flags().StringSliceVar(&s.states, "state", nil, "only messages in these `states`: scheduled, retrying or parked")
	c.Flags().StringArrayVar(&s.ids, "message-id", nil, "select messages with this `id`; can be repeated")
	c.Flags().StringSliceVar(&s.records, "record", nil, "select messages with these record `numbers`")
	command.List(c, "state", waitStates...)
	return s
}

func (s *waitingSelection) check(c *cobra.Command) error {
	if c.Flags().Changed("state") && len(s.states) == 0 { // an unset shell variable must not widen the selection
		return command.Usagef("--state must be scheduled, retrying or parked")
	}
	for _, state := range s.states {
		if !slices.Contains(waitStates, state) {
			return command.Usagef("--state must be scheduled, retrying or parked, not %q", state)
		}
	}
	for _, record := range s.records {
		if n, err := strconv.ParseUint(record, 10, 63); err != nil || n == 0 {
			return command.Usagef("%q is not a record number", record)
		}
	}
	if len(s.ids) > 0 && len(s.records) > 0 {
		return command.Usagef("specify either --message-id or --record")
	}
	return nil
}

var waitingTable = []column{
	number("RECORD", "record"), text("STATE", "state"), optional(text("DUE", "due")), optional(text("PARKED AT", "parked_at")),
	optional(number("RETRIES", "retries")), text("MESSAGE ID", "properties.message_id"), optional(text("GROUP", "properties.headers.x-group-id")),
	wide(column{title: "BODY", of: bodyPreview}),
}

// previewBytes is how much of a body the table shows.
const previewBytes = 40

func bodyPreview(m object) string {
	switch {
	case m.text("payload_encoding") != "string":
		return "(" + size(m.number("payload_bytes")) + ")"
	case m.number("payload_bytes") > previewBytes:
		return m.text("payload") + "…"
	}
	return m.text("payload")
}

func queueWaiting() *cobra.Command {
	c := &cobra.Command{
		Use: "waiting NAME", Short: "list scheduled, retrying and parked messages", Args: command.Args("NAME"),
		Long: "List the messages that consumers cannot get yet, in publishing order. A scheduled message is not due. A retrying message\n" +
			"was rejected and waits for its next attempt. A parked message has failed its last retry, and waits for you to release or\n" +
			"cancel it. --json prints whole messages.",
		Example: "\n  millrace queue waiting billing\n  millrace queue waiting billing --state parked --json",
	}
	s := waitingFlags(c)
	limit := c.Flags().IntP("limit", "n", 100, "maximum number of messages; 0 lists all")
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		if err := s.check(c); err != nil {
			return err
		}
		if *limit < 0 {
			return command.Usagef("--limit must not be negative")
		}
		var all []object
		more, err := s.list(ctx, a, args[0], *limit, func(page []object) error {
			if *s.asJSON {
				return print(c.OutOrStdout(), true, page)
			}
			all = append(all, page...)
			return nil
		})
		switch {
		case err != nil || *s.asJSON:
		case len(all) == 0:
			note(c, "No waiting messages found.")
		default:
			err = print(c.OutOrStdout(), false, all, columnsFor(all, waitingTable)...)
		}
		if more {
			note(c, "There are more; --limit 0 lists all.")
		}
		return err
	})
}

// list passes the selected messages to use, page by page. It reports whether the limit has left any out; 0 is no limit.
func (s *waitingSelection) list(ctx context.Context, a *api, queue string, limit int, use func([]object) error) (more bool, err error) {
	query := url.Values{"state": s.states, "message_id": s.ids, "record": s.records}
	if !*s.asJSON {
		query.Set("truncate", strconv.Itoa(previewBytes))
	}
	for listed := 0; ; {
		wanted := maxPageSize
		if limit > 0 {
			wanted = min(wanted-1, limit-listed) + 1
		}
		query.Set("count", strconv.Itoa(wanted))
		var page []object // may be shorter than wanted if its messages are large
		if err := a.do(ctx, http.MethodGet, path("queues", *s.vhost, queue, "waiting")+"?"+query.Encode(), nil, &page); err != nil || len(page) == 0 {
			return false, err
		}
		if limit > 0 && listed+len(page) > limit {
			return true, use(page[:limit-listed])
		}
		if err := use(page); err != nil {
			return false, err
		}
		listed += len(page)
		query.Set("after", fmt.Sprintf("%.0f", page[len(page)-1].number("record")))
	}
}

func queueRelease() *cobra.Command {
	return changingWaiting("released", &cobra.Command{
		Use: "release NAME", Short: "make scheduled, retrying or parked messages ready now",
		Long: "Make waiting messages ready now. A parked message starts its retries again. The exit code is 1 if --message-id or\n" +
			"--record matches no waiting message.",
		Example: "\n  millrace queue release mail --message-id reminder-7\n  millrace queue release billing --all --state parked",
	})
}

func queueCancel() *cobra.Command {
	return changingWaiting("cancelled", &cobra.Command{
		Use: "cancel NAME", Aliases: []string{"drop"}, Short: "delete scheduled, retrying or parked messages",
		Long: "Delete waiting messages, without dead-lettering them. The exit code is 1 if --message-id or --record matches no\n" +
			"waiting message.",
		Example: "\n  millrace queue cancel mail --message-id reminder-7\n  millrace queue cancel billing --all --state parked",
	})
}

// changingWaiting makes c call the endpoint of its name. outcome is the field of the response that counts the messages.
func changingWaiting(outcome string, c *cobra.Command) *cobra.Command {
	c.Args = command.Args("NAME")
	s := waitingFlags(c)
	all := c.Flags().Bool("all", false, "select all waiting messages, or all in --state")
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		if err := s.check(c); err != nil {
			return err
		}
		if *all == (len(s.ids)+len(s.records) > 0) {
			return command.Usagef("specify exactly one of --message-id, --record and --all")
		}
		ask := object{"state": strings.Join(s.states, ","), "message_ids": s.ids, "records": s.records, "all": *all}
		var answer object
		err := a.do(ctx, http.MethodPost, path("queues", *s.vhost, args[0], "waiting", c.Name()), ask, &answer)
		if err != nil {
			return err
		}
		n := int(answer.number(outcome))
		if *s.asJSON {
			err = print(c.OutOrStdout(), true, []object{answer})
		} else {
			_, err = fmt.Fprintf(c.OutOrStdout(), "%s %s\n", messages(n), outcome)
		}
		if err == nil && n == 0 && !*all {
			return command.ErrFaults
		}
		return err
	})
}
