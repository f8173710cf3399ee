package operate

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

var queueTable = []column{
	text("NAME", "name"), text("VHOST", "vhost"), number("READY", "messages_ready"), number("UNACKED", "messages_unacknowledged"),
	number("CONSUMERS", "consumers"), rate("IN/S", "message_stats.publish_details.rate"), rate("OUT/S", "message_stats.deliver_get_details.rate"),
	wide(text("TYPE", "type")), wide(text("STATE", "state")), wide(text("POLICY", "policy")),
}

// guess makes a value of a text: JSON where it is that, else the text.
func guess(text string) any {
	var v any
	if json.Unmarshal([]byte(text), &v) == nil && v != nil {
		if n, ok := v.(float64); ok && n == float64(int64(n)) && !strings.ContainsAny(text, ".eE") {
			return json.Number(text)
		}
		return v
	}
	return text
}

func queueCommands() []*cobra.Command {
	return []*cobra.Command{
		lister("ls", "list queues", "queues", queueTable...), queueShow(), queueDeclare(), queueDelete(), queuePurge(), queueGet(), queuePublish(),
		queueBrowse(), queueMove(), queuePause("pause", "have consumers get nothing until the queue is resumed"), queuePause("resume", "have consumers get messages again"),
	}
}

func queueShow() *cobra.Command {
	c := &cobra.Command{
		Use: "show NAME", Short: "tell what a queue holds, who has it and where it goes", Args: command.Args("NAME"),
		Example: "\n  millrace queue show billing",
	}
	vhost, asJSON := vhostFlag(c), jsonFlag(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		var q object
		if err := a.do(ctx, http.MethodGet, path("queues", *vhost, args[0]), nil, &q); err != nil {
			return err
		}
		if *asJSON {
			return print(c.OutOrStdout(), true, []object{q})
		}
		_, err := io.WriteString(c.OutOrStdout(), describe(q))
		return err
	})
}

// describe tells of a queue what an operator needs at night.
func describe(q object) string {
	var b strings.Builder
	line := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "  %-13s %s\n", name, terminal.Safe(fmt.Sprintf(format, args...)))
	}
	fmt.Fprintf(&b, "Queue %s in vhost %s, %s", terminal.Safe(q.text("name")), terminal.Safe(q.text("vhost")), q.text("type"))
	if q.text("state") == "paused" {
		b.WriteString(", paused")
	}
	b.WriteString("\n")
	line("ready", "%s, %s", messages(int(q.number("messages_ready"))), size(q.number("message_bytes_ready")))
	line("unacked", "%s", messages(int(q.number("messages_unacknowledged"))))
	if q.at("message_stats") != nil {
		line("rates", "%.0f in, %.0f out, %.0f acked a second", q.number("message_stats.publish_details.rate"),
			q.number("message_stats.deliver_get_details.rate"), q.number("message_stats.ack_details.rate"))
	}
	if q.at("millrace.oldest_message_age") != nil {
		line("oldest", "%s ago", duration(q.number("millrace.oldest_message_age")))
	}
	if n := q.number("millrace.head_message_returns"); n > 0 {
		line("next message", "has come back %.0f times", n)
	}
	if q.at("millrace.empty_in_seconds") != nil {
		line("empty in", "%s, at this rate", duration(q.number("millrace.empty_in_seconds")))
	}
	if to, ok := q.at("millrace.dead_letter_exchange").(string); ok {
		if to == "" {
			to = "(the default exchange)"
		}
		line("dead letters", "to exchange %s%s", to, keyText(q.text("millrace.dead_letter_routing_key")))
	}
	if p := q.text("policy"); p != "" {
		line("policy", "%s: %s", p, compact(q.at("effective_policy_definition")))
	}
	if arguments := compact(q.at("arguments")); arguments != "" {
		line("arguments", "%s", arguments)
	}
	consumers, _ := q.at("consumer_details").([]any)
	if len(consumers) == 0 {
		line("consumers", "none")
	}
	for i, one := range consumers {
		name := ""
		if i == 0 {
			name = "consumers"
		}
		c, _ := one.(map[string]any)
		o := object(c)
		line(name, "%s holds %.0f unacked; prefetch %.0f, user %s, connection %s", o.text("consumer_tag"), o.number("messages_unacknowledged"),
			o.number("prefetch_count"), o.text("channel_details.user"), o.text("channel_details.connection_name"))
	}
	return b.String()
}

func keyText(key string) string {
	if key == "" {
		return ", with the messages' keys"
	}
	return ", with key " + key
}

func queueDeclare() *cobra.Command {
	c := &cobra.Command{
		Use: "declare NAME", Short: "declare a queue", Args: command.Args("NAME"),
		Example: "\n  millrace queue declare billing\n  millrace queue declare billing --type quorum --argument x-max-length=1000",
	}
	vhost := vhostFlag(c)
	given := c.Flags().StringArray("argument", nil, "`KEY=VALUE`, as clients give them; may be repeated")
	kind := c.Flags().String("type", "", "classic, quorum or stream")
	transient := c.Flags().Bool("transient", false, "gone when the broker restarts")
	autoDelete := c.Flags().Bool("auto-delete", false, "deleted with its last consumer")
	return run(c, func(ctx context.Context, _ *cobra.Command, a *api, args []string) error {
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

func queueDelete() *cobra.Command {
	c := &cobra.Command{Use: "delete NAME", Short: "delete a queue with its messages", Args: command.Args("NAME")}
	vhost := vhostFlag(c)
	empty := c.Flags().Bool("if-empty", false, "only without messages")
	unused := c.Flags().Bool("if-unused", false, "only without consumers")
	return run(c, func(ctx context.Context, _ *cobra.Command, a *api, args []string) error {
		return a.do(ctx, http.MethodDelete, fmt.Sprintf("%s?if-empty=%t&if-unused=%t", path("queues", *vhost, args[0]), *empty, *unused), nil, nil)
	})
}

func queuePurge() *cobra.Command {
	c := &cobra.Command{Use: "purge NAME", Short: "remove all messages that are ready; 'millrace undo' brings them back", Args: command.Args("NAME")}
	vhost := vhostFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		var q object
		if err := a.do(ctx, http.MethodGet, path("queues", *vhost, args[0]), nil, &q); err != nil {
			return err
		}
		if err := a.do(ctx, http.MethodDelete, path("queues", *vhost, args[0], "contents"), nil, nil); err != nil {
			return err
		}
		fmt.Fprintf(c.OutOrStdout(), "%s purged\n", messages(int(q.number("messages_ready"))))
		return nil
	})
}

func queuePause(verb, about string) *cobra.Command {
	c := &cobra.Command{Use: verb + " NAME", Short: about, Args: command.Args("NAME")}
	vhost := vhostFlag(c)
	return run(c, func(ctx context.Context, _ *cobra.Command, a *api, args []string) error {
		return a.do(ctx, http.MethodPost, path("queues", *vhost, args[0], verb), nil, nil)
	})
}

func queueGet() *cobra.Command {
	c := &cobra.Command{
		Use: "get NAME", Short: "show the next messages of a queue, and leave them there", Args: command.Args("NAME"),
		Long: "Show the next messages of a queue. They go back to it, marked as redelivered, unless --remove takes them out.\n" +
			"That does not count towards the delivery limit of a quorum queue.",
		Example: "\n  millrace queue get billing -n 5",
	}
	vhost, asJSON := vhostFlag(c), jsonFlag(c)
	count := c.Flags().IntP("limit", "n", 1, "at most so many")
	remove := c.Flags().Bool("remove", false, "take them out of the queue")
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		mode := "ack_requeue_true"
		if *remove {
			mode = "ack_requeue_false"
		}
		var all []object
		if err := a.do(ctx, http.MethodPost, path("queues", *vhost, args[0], "get"), object{"count": *count, "ackmode": mode, "encoding": "auto"}, &all); err != nil {
			return err
		}
		return printMessages(c, *asJSON, all)
	})
}

func queueBrowse() *cobra.Command {
	c := &cobra.Command{
		Use: "browse NAME", Short: "show the messages of a queue in their order, without taking them", Args: command.Args("NAME"),
		Long:    "Show the messages of a queue in their order, unacked ones too. The queue and its consumers do not notice. It works for streams too.",
		Example: "\n  millrace queue browse billing -n 5",
	}
	vhost, asJSON := vhostFlag(c), jsonFlag(c)
	count := c.Flags().IntP("limit", "n", 10, "at most so many")
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		var all []object
		if err := a.do(ctx, http.MethodPost, path("queues", *vhost, args[0], "get"), object{"count": *count, "ackmode": "browse", "encoding": "auto"}, &all); err != nil {
			return err
		}
		return printMessages(c, *asJSON, all)
	})
}

func printMessages(c *cobra.Command, asJSON bool, all []object) error {
	if asJSON {
		return print(c.OutOrStdout(), true, all)
	}
	if len(all) == 0 {
		fmt.Fprintln(c.ErrOrStderr(), "no message is ready")
	}
	for _, m := range all {
		fmt.Fprintf(c.OutOrStdout(), "exchange %q, key %q, %.0f bytes%s\n", m.text("exchange"), m.text("routing_key"), m.number("payload_bytes"), again(m))
		if p := compact(m.at("properties")); p != "" {
			fmt.Fprintf(c.OutOrStdout(), "  %s\n", terminal.Safe(p))
		}
		fmt.Fprintf(c.OutOrStdout(), "  %s\n", terminal.Safe(m.text("payload")))
	}
	return nil
}

func again(m object) string {
	if m.flag("redelivered") {
		return ", redelivered"
	}
	return ""
}

func queuePublish() *cobra.Command {
	c := &cobra.Command{
		Use: "publish NAME [BODY]", Short: "publish a persistent message to a queue, by default from standard input", Args: command.Args("NAME", "[BODY]"),
		Example: "\n  millrace queue publish billing '{\"order\":1}'\n  millrace queue publish billing < order.json",
	}
	vhost := vhostFlag(c)
	exchange := c.Flags().String("exchange", "", "publish to this exchange, with NAME as the routing key")
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		var body []byte
		if len(args) == 2 {
			body = []byte(args[1])
		} else {
			var err error
			if body, err = io.ReadAll(c.InOrStdin()); err != nil {
				return err
			}
		}
		m := object{"properties": object{"delivery_mode": 2}, "routing_key": args[0], "payload": string(body), "payload_encoding": "string"}
		if !utf8.Valid(body) {
			m["payload"], m["payload_encoding"] = body, "base64" // as encoding/json writes bytes
		}
		to := *exchange
		if to == "" {
			to = "amq.default"
		}
		var answer struct{ Routed bool }
		if err := a.do(ctx, http.MethodPost, path("exchanges", *vhost, to, "publish"), m, &answer); err != nil {
			return err
		}
		if !answer.Routed {
			return fmt.Errorf("no queue takes the message")
		}
		return nil
	})
}

func messages(n int) string {
	if n == 1 {
		return "1 message"
	}
	return fmt.Sprint(n, " messages")
}

func queueMove() *cobra.Command {
	c := &cobra.Command{
		Use: "move NAME [QUEUE]", Short: "move messages to another queue, to an exchange, or back to where they died", Args: command.Args("NAME", "[QUEUE]"),
		Long: "Move the messages that are ready now. Each leaves the queue and comes to the other in one step, whatever happens meanwhile.\n" +
			"A message keeps its routing key, and its CC and BCC headers are not followed again. If no other queue takes it, or one\n" +
			"of its queues is full and refuses it, it stays as it was. The exit code is then 1.",
		Example: "\n  millrace queue move dead --to-origin\n  millrace queue move billing billing.old -n 1000\n  millrace queue move billing --to-exchange shop",
	}
	vhost := vhostFlag(c)
	origin := c.Flags().Bool("to-origin", false, "dead letters go back to the queue in which they died")
	exchange := c.Flags().String("to-exchange", "", "publish to this `exchange`")
	key := c.Flags().String("key", "", "with --to-exchange: use this routing `key`; by default messages keep their own")
	count := c.Flags().IntP("limit", "n", 0, "at most so many; 0 is all")
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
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
		if *count > 0 {
			ask["count"] = *count
		}
		if len(args) < 2 && !*origin && !c.Flags().Changed("to-exchange") {
			return command.Usagef("say where to: another QUEUE, --to-exchange or --to-origin")
		}
		var done struct {
			Moved, Left int
			Full        []string
		}
		if err := a.do(ctx, http.MethodPost, path("queues", *vhost, args[0], "move"), ask, &done); err != nil {
			return err
		}
		fmt.Fprintf(c.OutOrStdout(), "%s moved\n", messages(done.Moved))
		if done.Left > 0 {
			fmt.Fprintf(c.ErrOrStderr(), "%s not moved: no queue takes them\n", messages(done.Left))
			for _, name := range done.Full {
				fmt.Fprintf(c.ErrOrStderr(), "queue %s is full\n", terminal.Safe(name))
			}
			return command.ErrFaults
		}
		return nil
	})
}
