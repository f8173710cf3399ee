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

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
)

// waitStates are the reasons for which a message waits.
var waitStates = []string{"scheduled", "retrying", "parked"}

// byWaitState returns the counts in the order of waitStates.
func byWaitState(w api.WaitingCounts) []int { return []int{w.Scheduled, w.Retrying, w.Parked} }

// depthText summarizes the totals of an overview. It mentions waiting messages only if there are any.
func depthText(overview object) string {
	text := fmt.Sprintf("%.0f ready, %.0f unacked", overview.number("queue_totals.messages_ready"), overview.number("queue_totals.messages_unacknowledged"))
	for i, n := range byWaitState(api.As[api.WaitingCounts](overview["queue_totals"])) {
		text += onlyIf(n > 0, fmt.Sprintf(", %d %s", n, waitStates[i]))
	}
	return text
}

// waitingSelection holds the flags that select waiting messages.
type waitingSelection struct {
	vhost                *string
	asJSON               *bool
	states, ids, records []string
	decoding             *bodies.Options // only of a list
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

// waitingRow is a waiting message, with some of RabbitMQ's fields for a fetched message.
type waitingRow struct {
	api.WaitingMessage
	Properties      exactValue
	Payload         string
	PayloadEncoding string             `json:"payload_encoding"`
	PayloadBytes    float64            `json:"payload_bytes"`
	Decoded         api.DecodedPayload `json:"payload_decoded"`
}

func (m waitingRow) property(path string) string {
	all, _ := m.Properties.value.(map[string]any)
	return textOf(object(all).at(path))
}

var waitingTable = []column[waitingRow]{
	right("RECORD", func(m waitingRow) uint64 { return m.Record }),
	left("STATE", func(m waitingRow) string { return m.State }),
	optional(left("DUE", func(m waitingRow) string { return m.Due })),
	optional(left("PARKED AT", func(m waitingRow) string { return m.ParkedAt })),
	optional(right("RETRIES", func(m waitingRow) int { return m.Retries })),
	whole(left("MESSAGE ID", func(m waitingRow) string { return m.property("message_id") })),
	optional(left("GROUP", func(m waitingRow) string { return m.property("headers.x-group-id") })),
	wide(left("BODY", bodyPreview)),
}

// previewBytes is how much of a body the table shows.
const previewBytes = 40

func bodyPreview(m waitingRow) string {
	switch {
	case m.Decoded.Text != nil:
		return *m.Decoded.Text + onlyIf(m.Decoded.Truncated, "…")
	case m.PayloadEncoding != "string":
		return "(" + units.RoundSize(m.PayloadBytes) + ")"
	case m.PayloadBytes > previewBytes:
		return m.Payload + "…"
	}
	return m.Payload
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
	s.decoding = decodingFlags(c)
	limit := c.Flags().IntP("limit", "n", 100, "maximum number of messages; 0 lists all")
	var v view
	sortFlags(c, &v, waitingTable)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		if err := s.check(c); err != nil {
			return err
		}
		v.asJSON, v.limit = *s.asJSON, *limit
		return printPages(c, v, "waiting messages", waitingTable, func(limit int, use func([]object) error) (bool, error) {
			return s.list(ctx, a, args[0], limit, use)
		})
	})
}

// list fetches the selected messages as [pages].
func (s *waitingSelection) list(ctx context.Context, a *client, queue string, limit int, use func([]object) error) (more bool, err error) {
	query := url.Values{"state": s.states, "message_id": s.ids, "record": s.records}
	if !*s.asJSON {
		query.Set("truncate", strconv.Itoa(previewBytes))
	}
	if err := askToDecode(s.decoding, query.Set); err != nil {
		return false, err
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
		query.Set("after", fmt.Sprint(api.As[api.WaitingMessage](page[len(page)-1]).Record))
	}
}

func queueRelease() *cobra.Command {
	return changingWaiting(&cobra.Command{
		Use: "release NAME", Short: "make scheduled, retrying or parked messages ready now",
		Long: "Make waiting messages ready now. A parked message starts its retries again. The exit code is 1 if --message-id or\n" +
			"--record matches no waiting message.",
		Example: "\n  millrace queue release mail --message-id reminder-7\n  millrace queue release billing --all --state parked",
	})
}

func queueCancel() *cobra.Command {
	return changingWaiting(&cobra.Command{
		Use: "cancel NAME", Aliases: []string{"drop"}, Short: "delete scheduled, retrying or parked messages",
		Long: "Delete waiting messages, without dead-lettering them. The exit code is 1 if --message-id or --record matches no\n" +
			"waiting message.",
		Example: "\n  millrace queue cancel mail --message-id reminder-7\n  millrace queue cancel billing --all --state parked",
	})
}

// changingWaiting makes c call the endpoint of its name.
func changingWaiting(c *cobra.Command) *cobra.Command {
	c.Args = command.Args("NAME")
	s := waitingFlags(c)
	all := c.Flags().Bool("all", false, "select all waiting messages, or all in --state")
	upTo := upToFlag(c)
	yesFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		if err := s.check(c); err != nil {
			return err
		}
		if *all == (len(s.ids)+len(s.records) > 0) {
			return command.Usagef("specify exactly one of --message-id, --record and --all")
		}
		ask := object{"state": strings.Join(s.states, ","), "message_ids": s.ids, "records": s.records, "all": *all}
		if c.Flags().Changed("up-to") {
			ask["up_to"] = *upTo
		}
		outcome, err := a.perform(ctx, c, newAction(http.MethodPost, path("queues", *s.vhost, args[0], "waiting", c.Name()), ask))
		if err = a.reportUpTo(c, args, false, outcome, err); err == nil && !*all && outcome.Totals.Lost+outcome.Totals.Sent == 0 {
			return command.ErrFaults
		}
		return err
	})
}
