package operate

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

func exchangeCommands() []*cobra.Command {
	declare := &cobra.Command{
		Use: "declare NAME", Short: "declare an exchange", Args: command.Args("NAME"), Example: "\n  millrace exchange declare shop --type topic",
	}
	vhost := vhostFlag(declare)
	kind := declare.Flags().String("type", "direct", "direct, fanout, topic, headers or another `type`")
	transient := declare.Flags().Bool("transient", false, "gone when the broker restarts")
	autoDelete := declare.Flags().Bool("auto-delete", false, "deleted with its last binding")
	internal := declare.Flags().Bool("internal", false, "only other exchanges may publish to it")
	given := declare.Flags().StringArray("argument", nil, "`KEY=VALUE`, as clients give them; may be repeated")
	run(declare, func(ctx context.Context, _ *cobra.Command, a *api, args []string) error {
		with, err := arguments(*given)
		if err != nil {
			return err
		}
		return a.do(ctx, http.MethodPut, path("exchanges", *vhost, args[0]), object{
			"type": *kind, "durable": !*transient, "auto_delete": *autoDelete, "internal": *internal, "arguments": with,
		}, nil)
	})
	remove := &cobra.Command{Use: "delete NAME", Short: "delete an exchange with its bindings", Args: command.Args("NAME")}
	removeHost := vhostFlag(remove)
	unused := remove.Flags().Bool("if-unused", false, "only without bindings")
	run(remove, func(ctx context.Context, _ *cobra.Command, a *api, args []string) error {
		return a.do(ctx, http.MethodDelete, fmt.Sprintf("%s?if-unused=%t", path("exchanges", *removeHost, args[0]), *unused), nil, nil)
	})
	return []*cobra.Command{
		lister("ls", "list exchanges", "exchanges", text("NAME", "name"), text("VHOST", "vhost"), text("TYPE", "type"), text("DURABLE", "durable"),
			text("INTERNAL", "internal"), wide(text("POLICY", "policy")), wide(text("ARGUMENTS", "arguments"))),
		declare, remove,
	}
}

func bindingCommands() []*cobra.Command {
	verb := func(use, about, method string) *cobra.Command {
		c := &cobra.Command{
			Use: use + " EXCHANGE QUEUE [KEY]", Short: about, Args: command.Args("EXCHANGE", "QUEUE", "[KEY]"),
			Example: "\n  millrace binding " + use + " shop billing 'order.#'",
		}
		vhost := vhostFlag(c)
		given := c.Flags().StringArray("argument", nil, "`KEY=VALUE`, as clients give them; may be repeated")
		toExchange := c.Flags().Bool("to-exchange", false, "QUEUE is the name of an exchange")
		return run(c, func(ctx context.Context, _ *cobra.Command, a *api, args []string) error {
			with, err := arguments(*given)
			if err != nil {
				return err
			}
			kind, key := "q", ""
			if *toExchange {
				kind = "e"
			}
			if len(args) == 3 {
				key = args[2]
			}
			at := path("bindings", *vhost, "e", args[0], kind, args[1])
			if method == http.MethodPost {
				return a.do(ctx, method, at, object{"routing_key": key, "arguments": with}, nil)
			}
			var all []object
			if err := a.do(ctx, http.MethodGet, at, nil, &all); err != nil {
				return err
			}
			for _, b := range all {
				if b.text("routing_key") == key && compact(b.at("arguments")) == compact(with) {
					return a.do(ctx, method, at+"/"+url.PathEscape(b.text("properties_key")), nil, nil)
				}
			}
			return fmt.Errorf("there is no such binding")
		})
	}
	return []*cobra.Command{
		lister("ls", "list bindings", "bindings", text("EXCHANGE", "source"), text("VHOST", "vhost"), text("TO", "destination"),
			text("KIND", "destination_type"), text("KEY", "routing_key"), wide(text("ARGUMENTS", "arguments"))),
		verb("add", "bind a queue to an exchange", http.MethodPost), verb("delete", "take a binding away", http.MethodDelete),
	}
}

var consumerTable = []column{
	text("QUEUE", "queue.name"), text("TAG", "consumer_tag"), number("UNACKED", "messages_unacknowledged"), number("PREFETCH", "prefetch_count"),
	text("STATUS", "activity_status"), text("USER", "channel_details.user"), wide(text("CHANNEL", "channel_details.name")),
}

// connectionState is what a connection does, with the limit that slows it down.
var connectionState = column{title: "STATE", of: func(o object) string {
	if by := o.text("millrace_held_back_by"); by != "" {
		return o.text("state") + ": " + by
	}
	return o.text("state")
}}

func connectionCommands() []*cobra.Command {
	closing := &cobra.Command{
		Use: "close NAME…", Short: "close connections, by the names that 'connection ls' shows", Args: command.Args("NAME…"),
		Example: "\n  millrace connection close '10.0.0.7:52114 -> 10.0.0.1:5672'",
	}
	run(closing, func(ctx context.Context, _ *cobra.Command, a *api, args []string) error {
		for _, name := range args {
			if err := a.do(ctx, http.MethodDelete, path("connections", name), nil, nil); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
		return nil
	})
	return []*cobra.Command{
		lister("ls", "list connections", "connections", text("NAME", "name"), text("VHOST", "vhost"), text("USER", "user"), connectionState,
			mqttClientID, protocolColumn, keepAliveColumn, number("CHANNELS", "channels"), rate("B/S IN", "recv_oct_details.rate"), rate("B/S OUT", "send_oct_details.rate"),
			wide(text("CLIENT", "user_provided_name")), wide(text("PRODUCT", "client_properties.product"))),
		closing,
	}
}
