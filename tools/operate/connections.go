package operate

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

// connectionState includes the limit that throttles the connection, if any.
var connectionState = left("STATE", func(o object) string {
	if by := o.text("millrace_held_back_by"); by != "" {
		return o.text("state") + ": " + by
	}
	return o.text("state")
})

// connectionClient is the name that a client has given its connection, or else its container id or MQTT client id.
var connectionClient = left("CLIENT", func(o object) string {
	return cmp.Or(o.text("user_provided_name"), o.text("container_id"), o.text("client_properties.client_id"))
})

func connectionCommands() []*cobra.Command {
	return []*cobra.Command{
		listerOf("ls", "list connections", listConnections, text("NAME", "name"), text("VHOST", "vhost"), text("USER", "user"), connectionState,
			connectionClient, protocolColumn, keepAliveColumn, wide(number("CHANNELS", "channels")), wide(rate("B/S IN", "recv_oct_details.rate")),
			wide(rate("B/S OUT", "send_oct_details.rate")), wide(text("PRODUCT", "client_properties.product"))),
		connectionShow(),
		connectionClose(),
	}
}

// listConnections asks twice if no connection has a rate: the broker measures byte rates between requests, so the first has none.
func listConnections(ctx context.Context, a *client, l list) ([]object, error) {
	all, err := l.get(ctx, a, "connections")
	if err != nil || len(all) == 0 || slices.ContainsFunc(all, func(c object) bool {
		return c.number("recv_oct_details.rate")+c.number("send_oct_details.rate") > 0
	}) {
		return all, err
	}
	select {
	case <-time.After(rateSample):
		return l.get(ctx, a, "connections")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// rateSample is how long listConnections measures.
const rateSample = 500 * time.Millisecond

func connectionClose() *cobra.Command {
	c := &cobra.Command{
		Use: "close [NAME…]", Short: "close connections by name, or all connections of a user", Args: command.Args("[NAME…]"),
		Long:    "Close connections by the names that 'millrace connection ls' shows, or all connections of a user. Unacked messages are\nrequeued.",
		Example: "\n  millrace connection close '10.0.0.7:52114 -> 10.0.0.1:5672'\n  millrace connection close --user billing",
	}
	user := c.Flags().String("user", "", "close all connections of this `user`")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		if (len(args) == 0) == (*user == "") {
			return command.Usagef("specify either connection names or --user")
		}
		if *user != "" {
			closed, err := closeConnectionsOf(ctx, a, *user)
			if err == nil {
				fmt.Fprintf(c.OutOrStdout(), "%s closed\n", count(closed, "connection"))
			}
			return err
		}
		for _, name := range args {
			if err := a.do(ctx, http.MethodDelete, path("connections", name), nil, nil); err != nil {
				return err
			}
		}
		return nil
	})
}

// closeConnectionsOf closes a user's connections, and returns how many there were just before.
func closeConnectionsOf(ctx context.Context, a *client, user string) (int, error) {
	var open []object
	at := path("connections", "username", user)
	if err := a.do(ctx, http.MethodGet, at+"?columns=name", nil, &open); err != nil {
		return 0, err
	}
	return len(open), a.do(ctx, http.MethodDelete, at, nil, nil)
}

func consumerList() *cobra.Command {
	return lister("ls", "list consumers", "consumers", text("QUEUE", "queue.name"), text("CLIENT", "channel_details.user_provided_name"),
		number("UNACKED", "messages_unacknowledged"), number("PREFETCH", "prefetch_count"), text("STATUS", "activity_status"),
		text("USER", "channel_details.user"), text("TAG", "consumer_tag"), wide(text("CHANNEL", "channel_details.name")))
}
