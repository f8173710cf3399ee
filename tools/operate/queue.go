package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

var queueTable = []column[object]{
	text("NAME", "name"), text("VHOST", "vhost"), optional(sortedBy("shard", left("SHARD", shardOf))), text("TYPE", "type"),
	number("READY", "messages_ready"), number("UNACKED", "messages_unacknowledged"),
	wide(optional(number("SCHEDULED", "messages_scheduled"))), wide(optional(number("RETRYING", "messages_retrying"))),
	wide(optional(number("PARKED", "messages_parked"))),
	number("CONSUMERS", "consumers"), rate("IN/S", "message_stats.publish_details.rate"), rate("OUT/S", "message_stats.deliver_get_details.rate"),
	wide(text("STATE", "state")), wide(left("FEATURES", featuresOf)), wide(left("POLICY", policiesOf)),
}

// shardOf says where a queue of a sharded virtual host lives.
func shardOf(q object) string {
	return onlyIf(q.at("shard") != nil, textOf(q.at("shard"))+" on "+q.text("node"))
}

// featuresOf lists a queue's flags and arguments with the abbreviations of RabbitMQ's management UI.
func featuresOf(q object) string {
	var found []string
	for _, f := range [][2]string{
		{"D", "durable"},
		{"AD", "auto_delete"},
		{"Excl", "exclusive"},
		{"TTL", "arguments.x-message-ttl"},
		{"Exp", "arguments.x-expires"},
		{"Lim", "arguments.x-max-length"},
		{"LimB", "arguments.x-max-length-bytes"},
		{"DLX", "arguments.x-dead-letter-exchange"},
		{"Pri", "arguments.x-max-priority"},
		{"SAC", "arguments.x-single-active-consumer"},
		{"Retry", "arguments.x-retry-delays"},
		{"Grp", "arguments.x-message-groups"},
		{"Grp", "arguments.message-groups"},
		{"LV", "arguments.x-last-value-key"},
		{"Dedup", "arguments.x-message-deduplication"},
		{"Dedup", "arguments.x-deduplicate-ids"},
	} {
		if v := q.at(f[1]); v != nil && v != false {
			found = append(found, f[0])
		}
	}
	return strings.Join(slices.Compact(found), ",")
}

// policiesOf names the policy and the operator policy that apply to a queue.
func policiesOf(q object) string {
	policy, operator := q.text("policy"), q.text("operator_policy")
	switch {
	case operator == "":
		return policy
	case policy == "":
		return operator + " (operator)"
	}
	return policy + ", " + operator + " (operator)"
}

func queueCommands() []*cobra.Command {
	ls := lister("ls", "list queues", "queues", queueTable...)
	ls.Long = "List queues. The features are D durable, AD auto-delete, Excl exclusive, TTL message TTL, Exp expiry, Lim and LimB length\n" +
		"limits, DLX dead-letter exchange, Pri priorities, SAC single active consumer, Retry retry delays, Grp message groups,\n" +
		"LV last value and Dedup deduplication. The columns SCHEDULED, RETRYING and PARKED appear if a queue has such messages."
	ls.Example = "\n  millrace queue ls\n  millrace queue ls --sort ready -n 10"
	return []*cobra.Command{
		ls, queueShow(), queueDeclare(), queueDelete(), queuePurge(), queueGet(), queuePublish(), queueBrowse(), queueMove(), queueSeek(),
		queueMessages(), queueGroups(), queueRetry(), queueDiscard(), queueDownload(),
		queueWaiting(), queueRelease(), queueCancel(),
		queuePause("pause", "pause deliveries until the queue is resumed"), queuePause("resume", "resume deliveries from a paused queue"),
	}
}

func queueDeclare() *cobra.Command {
	c := &cobra.Command{
		Use: "declare NAME", Short: "declare a queue", Args: command.Args("NAME"),
		Long: "Declare a queue. It takes RabbitMQ's arguments, and these for work queues:\n\n" +
			"  x-retry-delays=500ms,10s,1m       retry a rejected message after each delay, then dead-letter or park it\n" +
			"  x-message-groups=true             deliver messages with the same x-group-id header one at a time, in order\n" +
			"  x-last-value-key=HEADER           keep only the newest ready message for each value of this header\n" +
			"  x-overflow=drop-lowest-priority   when the queue is full, drop the messages with the lowest priority\n" +
			"  x-deduplicate-ids=1h              drop a message whose id the queue has received within this time",
		Example: "\n  millrace queue declare billing\n  millrace queue declare billing --type quorum --argument x-max-length=1000",
	}
	vhost := vhostFlag(c)
	given := argumentFlag(c)
	command.Prefixes(c, "argument", settingCompletions("x-")...)
	kind := c.Flags().String("type", "", "queue type: classic, quorum or stream")
	transient := c.Flags().Bool("transient", false, "do not keep the queue across broker restarts")
	autoDelete := c.Flags().Bool("auto-delete", false, "delete the queue when its last consumer leaves")
	return run(c, func(ctx context.Context, _ *cobra.Command, a *client, args []string) error {
		with, err := arguments(*given)
		if err != nil {
			return err
		}
		if *kind != "" {
			with["x-queue-type"] = *kind
		}
		return a.do(ctx, http.MethodPut, path("queues", *vhost, args[0]), object{"durable": !*transient, "auto_delete": *autoDelete, "arguments": with}, nil)
	})
}

func queuePurge() *cobra.Command {
	c := &cobra.Command{Use: "purge NAME", Short: "delete all ready and waiting messages; 'millrace undo' restores them", Args: command.Args("NAME")}
	vhost := vhostFlag(c)
	jsonFlag(c)
	yesFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		return a.act(ctx, c, newAction(http.MethodDelete, path("queues", *vhost, args[0], "contents"), nil))
	})
}

func queuePause(verb, about string) *cobra.Command {
	c := &cobra.Command{Use: verb + " NAME", Short: about, Args: command.Args("NAME")}
	vhost := vhostFlag(c)
	return run(c, func(ctx context.Context, _ *cobra.Command, a *client, args []string) error {
		return a.do(ctx, http.MethodPost, path("queues", *vhost, args[0], verb), nil, nil)
	})
}

func queueGet() *cobra.Command {
	c := &cobra.Command{
		Use: "get NAME", Short: "fetch messages from a queue and requeue them", Args: command.Args("NAME"),
		Long: "Fetch and print the next messages of a queue. They are requeued and marked as redelivered, unless you use --remove or\n" +
			"--reject. This does not count towards a quorum queue's delivery limit. 'millrace queue browse' does not mark messages.",
		Example: "\n  millrace queue get billing -n 5",
	}
	vhost, asJSON := vhostFlag(c), jsonFlag(c)
	limit := c.Flags().IntP("limit", "n", 1, "maximum number of messages")
	decodingFlags(c)
	remove := c.Flags().Bool("remove", false, "ack the messages once they are printed, as a consumer does")
	reject := c.Flags().Bool("reject", false, "reject the messages, so that they are retried, dead-lettered or dropped")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		mode := "ack_requeue_true"
		switch {
		case *remove && *reject:
			return command.Usagef("specify either --remove or --reject")
		case *remove:
			return takeMessages(ctx, c, a, path("queues", *vhost, args[0]), *limit, *asJSON)
		case *reject:
			mode = "reject_requeue_false"
		}
		return printMessages(ctx, c, a, path("queues", *vhost, args[0], "get"), mode, *limit, *asJSON)
	})
}

func queueBrowse() *cobra.Command {
	c := &cobra.Command{
		Use: "browse NAME", Short: "show a queue's messages without consuming them", Args: command.Args("NAME"),
		Long:    "Show the messages of a queue or stream in order, including unacked and waiting ones. Browsing does not consume messages.",
		Example: "\n  millrace queue browse billing -n 5",
	}
	vhost, asJSON := vhostFlag(c), jsonFlag(c)
	limit := c.Flags().IntP("limit", "n", 10, "maximum number of messages")
	decodingFlags(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		if err := printMessages(ctx, c, a, path("queues", *vhost, args[0], "get"), "browse", *limit, *asJSON); err != nil {
			return err
		}
		var q object
		err := a.do(ctx, http.MethodGet, path("queues", *vhost, args[0]), nil, &q)
		if text := api.As[api.QueueDetails](q["millrace"]).Parts.LeftOut(); err == nil && text != "" { // the queue may have gone since
			note(c, "warning: %s", text)
		}
		return nil
	})
}

// printMessages fetches messages from a path and prints them.
func printMessages(ctx context.Context, c *cobra.Command, a *client, at, ackMode string, limit int, asJSON bool) error {
	all, err := fetchMessages(ctx, c, a, at, object{"count": limit, "ackmode": ackMode})
	if err != nil {
		return err
	}
	return printFetched(c, all, asJSON)
}

func fetchMessages(ctx context.Context, c *cobra.Command, a *client, at string, ask object) (all []object, err error) {
	ask["encoding"] = "auto"
	if err := askToDecode(bodies.OptionsOf(c.Flags()), ask.setText); err != nil {
		return nil, err
	}
	err = a.send(ctx, ask["ackmode"] != "browse", http.MethodPost, at, ask, &all)
	return all, err
}

// takeMessages prints the next messages of a queue, and acks them once the output is safe. It takes several rounds if the broker hands
// out fewer at once, as it does with the messages of one group.
func takeMessages(ctx context.Context, c *cobra.Command, a *client, queue string, limit int, asJSON bool) error {
	for left := limit; ; {
		some, err := fetchMessages(ctx, c, a, queue+"/get", object{"count": left, "ackmode": "ack_requeue_true", "with_records": true})
		if err != nil || len(some) == 0 && left < limit {
			return err
		}
		records := make([]int64, len(some))
		for i, m := range some {
			if records[i] = int64(m.number("record")); records[i] == 0 {
				return errors.New("--remove needs a broker of 0.3.0 or newer")
			}
			delete(m, "record")
		}
		if err := cmp.Or(printFetched(c, some, asJSON), command.SyncOutput(c)); err != nil || len(some) == 0 {
			return err
		}
		var answer object
		if err := a.do(ctx, http.MethodPost, queue+"/get/ack", object{"records": records}, &answer); err != nil {
			return err
		}
		if others := len(some) - int(answer.number("acked")); others > 0 {
			command.Undone(c, "%s printed but not removed: another consumer was faster, or they have expired", messages(others))
		}
		if left -= len(some); left == 0 {
			return nil
		}
	}
}

func printFetched(c *cobra.Command, all []object, asJSON bool) error {
	if asJSON {
		return printJSON(c.OutOrStdout(), all...)
	}
	if len(all) == 0 {
		fmt.Fprintln(c.ErrOrStderr(), "The queue has no ready messages.")
	}
	for _, m := range all {
		printMessage(c, m)
	}
	return nil
}

func printMessage(c *cobra.Command, m object) {
	decoded, form := api.As[api.DecodedPayload](m["payload_decoded"]), onlyIf(m.text("payload_encoding") == "base64", ", shown as base64")
	if decoded.Text != nil {
		form = ", decoded from " + terminal.Safe(decoded.From)
	}
	fmt.Fprintf(c.OutOrStdout(), "exchange %q, routing key %q, %s%s\n", m.text("exchange"), m.text("routing_key"), units.Count(int(m.number("payload_bytes")), "byte"),
		form+onlyIf(m.flag("redelivered"), ", redelivered"))
	if p := compact(m.at("properties")); p != "" {
		fmt.Fprintf(c.OutOrStdout(), "  %s\n", terminal.Safe(p))
	}
	printPayload(c, m.text("payload"), decoded)
}

func queuePublish() *cobra.Command {
	c := &cobra.Command{
		Use: "publish NAME [BODY]", Short: "publish a persistent message to a queue", Args: command.Args("NAME", "[BODY]"),
		Long: "Publish a persistent message to a queue. Without BODY, the body is read from stdin.",
		Example: "\n  millrace queue publish billing '{\"order\":1}'\n  millrace queue publish billing < order.json\n" +
			"  millrace queue publish mail hello --message-id m-1 --header x-opt-delivery-delay=60000",
	}
	vhost := vhostFlag(c)
	exchange := c.Flags().String("exchange", "", "publish to this exchange, with NAME as the routing key")
	id := c.Flags().String("message-id", "", "give the message this `id`")
	priority := c.Flags().Uint8("priority", 0, "give the message this `priority`")
	pairs := c.Flags().StringArray("header", nil, "header as `KEY=VALUE`; VALUE is read as JSON if possible; can be repeated")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		headers, err := parsePairs(*pairs, parseHeader)
		if err != nil {
			return err
		}
		properties := object{"delivery_mode": 2}
		if len(headers) > 0 {
			properties["headers"] = headers
		}
		if *id != "" {
			properties["message_id"] = *id
		}
		if c.Flags().Changed("priority") {
			properties["priority"] = *priority
		}
		var body []byte
		if len(args) == 2 {
			body = []byte(args[1])
		} else if body, err = io.ReadAll(c.InOrStdin()); err != nil {
			return err
		}
		m := object{"properties": properties, "routing_key": args[0], "payload": string(body), "payload_encoding": "string"}
		if !utf8.Valid(body) {
			m["payload"], m["payload_encoding"] = body, "base64" // as encoding/json writes bytes
		}
		to := path("exchanges", *vhost, cmp.Or(*exchange, "amq.default"), "publish")
		if *exchange == "" { // selects the shard
			to += "?queue=" + url.QueryEscape(args[0])
		}
		var answer struct{ Routed bool }
		if err := a.do(ctx, http.MethodPost, to, m, &answer); err != nil {
			return err
		}
		if !answer.Routed {
			return errors.New("the message was not routed to any queue")
		}
		return nil
	})
}

func queueMove() *cobra.Command {
	c := &cobra.Command{
		Use: "move NAME [QUEUE]", Short: "move messages to another queue or an exchange, or retry dead letters", Args: command.Args("NAME", "[QUEUE]"),
		Long: "Move the messages that are currently ready. Each move is atomic, so a crash cannot lose or duplicate a message.\n" +
			"Messages keep their routing key, and their CC and BCC headers are ignored. A message that is unroutable, or for which a\n" +
			"queue has no room, stays where it is, and the exit code is 1.",
		Example: "\n  millrace queue move dead --to-origin\n  millrace queue move billing billing.old -n 1000\n  millrace queue move billing --to-exchange shop",
	}
	vhost := vhostFlag(c)
	jsonFlag(c)
	origin := c.Flags().Bool("to-origin", false, "return dead letters to the queue that dead-lettered them")
	exchange := c.Flags().String("to-exchange", "", "publish to this `exchange`")
	key := c.Flags().String("key", "", "with --to-exchange: use this routing `key`; by default messages keep their own")
	limit := c.Flags().IntP("limit", "n", 0, "maximum number of messages; 0 moves all")
	upTo := upToFlag(c)
	yesFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		ask := object{}
		if len(args) == 2 {
			ask["to_queue"] = args[1]
		}
		if *origin {
			ask["to_origin"] = true
		}
		if c.Flags().Changed("to-exchange") {
			ask["to_exchange"] = *exchange
		}
		if c.Flags().Changed("key") {
			ask["routing_key"] = *key
		}
		if *limit > 0 {
			ask["count"] = *limit
		} else if *limit < 0 {
			return command.Usagef("--limit must not be negative")
		}
		if c.Flags().Changed("up-to") {
			ask["up_to"] = *upTo
		}
		if len(args) < 2 && !*origin && !c.Flags().Changed("to-exchange") {
			return command.Usagef("specify a destination: QUEUE, --to-exchange or --to-origin")
		}
		outcome, err := a.perform(ctx, c, newAction(http.MethodPost, path("queues", *vhost, args[0], "move"), ask))
		return a.reportUpTo(c, args, false, outcome, err)
	})
}
