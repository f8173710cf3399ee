package operate

import (
	"cmp"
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
	kind := declare.Flags().String("type", "direct", "exchange `type`, such as direct, fanout, topic or headers")
	transient := declare.Flags().Bool("transient", false, "do not keep the exchange across broker restarts")
	autoDelete := declare.Flags().Bool("auto-delete", false, "delete the exchange when its last binding is removed")
	internal := declare.Flags().Bool("internal", false, "accept messages only from other exchanges, not from clients")
	given := argumentFlag(declare)
	run(declare, func(ctx context.Context, _ *cobra.Command, a *client, args []string) error {
		with, err := arguments(*given)
		if err != nil {
			return err
		}
		return a.do(ctx, http.MethodPut, path("exchanges", *vhost, args[0]), object{
			"type": *kind, "durable": !*transient, "auto_delete": *autoDelete, "internal": *internal, "arguments": with,
		}, nil)
	})
	remove := &cobra.Command{Use: "delete NAME", Short: "delete an exchange and its bindings", Args: command.Args("NAME")}
	removeHost := vhostFlag(remove)
	unused := remove.Flags().Bool("if-unused", false, "delete the exchange only if it has no bindings")
	yesFlag(remove)
	run(remove, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		return a.act(ctx, c, newAction(http.MethodDelete, fmt.Sprintf("%s?if-unused=%t", path("exchanges", *removeHost, args[0]), *unused), nil))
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
		given := argumentFlag(c)
		toExchange := c.Flags().Bool("to-exchange", false, "the destination is an exchange, not a queue")
		if method == http.MethodDelete {
			yesFlag(c)
		}
		return run(c, func(ctx context.Context, _ *cobra.Command, a *client, args []string) error {
			with, err := bindingArguments(*given)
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
					return a.act(ctx, c, newAction(method, at+"/"+url.PathEscape(b.text("properties_key")), nil))
				}
			}
			return fmt.Errorf("binding from %q to %q with routing key %q not found", args[0], args[1], key)
		})
	}
	return []*cobra.Command{
		lister("ls", "list bindings", "bindings", text("SOURCE", "source"), text("VHOST", "vhost"), text("DESTINATION", "destination"),
			text("TYPE", "destination_type"), bindingKeyColumn, wide(text("ARGUMENTS", "arguments"))),
		verb("add", "bind a queue to an exchange", http.MethodPost), verb("delete", "delete a binding", http.MethodDelete),
	}
}

// bindingKeyColumn shows an MQTT filter as it was typed. Its routing key may contain escapes.
var bindingKeyColumn = left("ROUTING KEY", func(o object) string {
	return cmp.Or(o.text("arguments.x-mqtt-filter"), o.text("routing_key")) + onlyIf(o.flag("suspended"), " (suspended)")
})
