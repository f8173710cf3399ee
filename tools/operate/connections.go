package operate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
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
		listerOf("ls", "list connections", listConnections, whole(text("NAME", "name")), text("VHOST", "vhost"), text("USER", "user"), connectionState,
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
		Long:    "Close connections by the NAME or the CLIENT that 'millrace connection ls' shows, or all connections of a user.\nUnacked messages are requeued. Exclusive and auto-delete queues end with their clients, as after any disconnect.",
		Example: "\n  millrace connection close '10.0.0.7:52114 -> 10.0.0.1:5672'\n  millrace connection close --user billing",
	}
	user := c.Flags().String("user", "", "close all connections of this `user`")
	asJSON := jsonFlag(c)
	yesFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		if (len(args) == 0) == (*user == "") {
			return command.Usagef("specify either connection names or --user")
		}
		var paths []string
		if *user != "" {
			paths = append(paths, path("connections", "username", *user))
		}
		for _, name := range args {
			conn, err := findConnection(ctx, a, name)
			if err != nil {
				return err
			}
			paths = append(paths, path("connections", conn.text("name")))
		}
		closed := 0
		for _, at := range paths {
			outcome, err := a.perform(ctx, c, newAction(http.MethodDelete, at, nil))
			if err != nil {
				return err
			}
			closed += outcome.Totals.ByVerb["closed"]
			if a.dryRun && !*asJSON {
				printPlan(c.OutOrStdout(), outcome, true)
			} else if !a.dryRun {
				warnOfSideEffects(c.ErrOrStderr(), outcome)
			}
		}
		return printAnswer(c.OutOrStdout(), *asJSON, object{"closed": closed, "dry_run": a.dryRun}, onlyIf(!a.dryRun, units.Count(closed, "connection")+" closed\n"))
	})
}

func consumerList() *cobra.Command {
	return lister("ls", "list consumers", "consumers", text("QUEUE", "queue.name"), text("VHOST", "queue.vhost"),
		text("CLIENT", "channel_details.user_provided_name"),
		number("UNACKED", "messages_unacknowledged"), number("PREFETCH", "prefetch_count"), text("STATUS", "activity_status"),
		text("USER", "channel_details.user"), text("TAG", "consumer_tag"), wide(text("CHANNEL", "channel_details.name")))
}

func connectionShow() *cobra.Command {
	c := &cobra.Command{
		Use: "show NAME", Short: "show a connection's channels, or its AMQP 1.0 sessions and links", Args: command.Args("NAME"),
		Long:    "Show a connection with its channels, or with its AMQP 1.0 sessions and links. NAME is the NAME or the CLIENT that\n'millrace connection ls' shows.",
		Example: "\n  millrace connection show billing-1\n  millrace connection show '10.0.0.7:52114 -> 10.0.0.1:5672'",
	}
	asJSON := jsonFlag(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		conn, err := findConnection(ctx, a, args[0])
		if err != nil {
			return err
		}
		part, field := "channels", "channel_details"
		if isAMQP1(conn) {
			part, field = "sessions", "sessions"
		}
		var parts []any
		if err := a.do(ctx, http.MethodGet, path("connections", conn.text("name"), part), nil, &parts); err != nil {
			return err
		}
		if conn[field] = parts; *asJSON {
			return printJSON(c.OutOrStdout(), conn)
		}
		return describeConnection(c.OutOrStdout(), conn)
	})
}

func isAMQP1(conn object) bool { return conn.text("protocol") == "AMQP 1-0" }

// findConnection returns the connection with the given name, or else the only one whose client has that name.
func findConnection(ctx context.Context, a *client, name string) (conn object, err error) {
	if err = a.do(ctx, http.MethodGet, path("connections", name), nil, &conn); !isMissing(err) {
		return conn, err
	}
	var all []object
	if err := a.do(ctx, http.MethodGet, path("connections"), nil, &all); err != nil {
		return nil, err
	}
	switch all = slices.DeleteFunc(all, func(o object) bool { return connectionClient.of(o) != name }); len(all) {
	case 0:
		return nil, err
	case 1:
		return all[0], nil
	}
	return nil, fmt.Errorf("%d connections belong to the client %q; choose one by its name, such as %q", len(all), name, all[0].text("name"))
}

func describeConnection(out io.Writer, conn object) error {
	line := func(name, value string) {
		if value != "" {
			fmt.Fprintf(out, "  %-11s %s\n", name, terminal.Safe(value))
		}
	}
	fmt.Fprintf(out, "Connection %s in vhost %s, %s\n", terminal.Safe(conn.text("name")), terminal.Safe(conn.text("vhost")), protocolColumn.of(conn))
	line("client", connectionClient.of(conn))
	line("product", conn.text("client_properties.product"))
	line("user", conn.text("user"))
	line("state", connectionState.of(conn))
	line("TLS", conn.text("ssl_protocol"))
	line("keep-alive", keepAliveColumn.of(conn))

	sessions := conn.objects("sessions")
	for _, table := range []struct {
		rows    []object
		columns []column[object]
	}{
		{conn.objects("channel_details"), channelColumns},
		{sessions, sessionColumns},
		{linksOf(sessions), linkColumns},
	} {
		if len(table.rows) == 0 {
			continue
		}
		fmt.Fprintln(out)
		if err := printTable(out, table.rows, withoutUnused(table.rows, table.columns)...); err != nil {
			return err
		}
	}
	return nil
}

var (
	channelColumns = []column[object]{
		number("CHANNEL", "number"), number("CONSUMERS", "consumer_count"), number("PREFETCH", "prefetch_count"),
		number("UNACKED", "messages_unacknowledged"), number("UNCONFIRMED", "messages_unconfirmed"),
	}
	sessionColumns = []column[object]{
		number("SESSION", "channel_number"), number("UNACKED", "outgoing_unsettled_deliveries"),
		number("WINDOW IN", "incoming_window"), number("WINDOW OUT", "remote_incoming_window"),
	}
	linkColumns = []column[object]{
		number("SESSION", "session"), number("LINK", "handle"), text("ROLE", "role"), text("ADDRESS", "address"),
		optional(text("QUEUE", "queue_name")), number("CREDIT", "credit"), optional(number("UNCONFIRMED", "unconfirmed_messages")),
		{title: "FILTER", of: filterText, optional: true},
		wide(text("NAME", "link_name")),
	}
)

// linksOf returns the links of all sessions, each with its session, its address, and the client's role.
func linksOf(sessions []object) (all []object) {
	for _, s := range sessions {
		add := func(list, role, address string) {
			for _, link := range s.objects(list) {
				row := object{"session": s["channel_number"], "role": role, "address": link[address]}
				maps.Copy(row, link)
				all = append(all, row)
			}
		}
		add("incoming_links", "publisher", "target_address")
		add("outgoing_links", "consumer", "source_address")
	}
	return all
}

func filterText(link object) string {
	var all []string
	for _, f := range link.objects("filter") {
		all = append(all, f.text("name")+": "+cell(f["value"]))
	}
	return strings.Join(all, "; ")
}
