package operate

import (
	"context"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

func vhostCommands() []*cobra.Command {
	return []*cobra.Command{
		listerOf("ls", "list virtual hosts", listVHosts, text("NAME", "name"), optional(text("GROUP", "group")), optional(text("SHARDS", "shards")),
			ifKnown("READY", "messages_ready"), ifKnown("UNACKED", "messages_unacknowledged"),
			text("DEFAULT TYPE", "default_queue_type"), text("DESCRIPTION", "description")),
		vhostAdd(), vhostTrace(), vhostUseHeader(), vhostIgnoreHeader(), vhostDelete(),
	}
}

func listVHosts(ctx context.Context, a *client, l list) ([]object, error) {
	if l.vhost == "" {
		return l.get(ctx, a, "vhosts")
	}
	var v object
	err := a.do(ctx, http.MethodGet, path("vhosts", l.vhost), nil, &v)
	return []object{v}, err
}

func vhostAdd() *cobra.Command {
	c := &cobra.Command{
		Use: "add NAME", Short: "add a virtual host", Args: command.Args("NAME"),
		Long:    "Add a virtual host. If it already exists, only the settings that you specify are changed.",
		Example: "\n  millrace vhost add shop --description 'Orders and billing'",
	}
	description := c.Flags().String("description", "", "description shown in lists")
	group := c.Flags().Int("group", 0, "`number` of the raft group that keeps the virtual host for good; by default the emptiest")
	shards := c.Flags().Int("shards", 1, "spread the partitions of its super streams over this `number` of raft groups; it cannot change")
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		at, next := path("vhosts", args[0]), object{}
		previous, err := a.find(ctx, at)
		if err != nil {
			return err
		}
		if c.Flags().Changed("description") {
			next["description"] = *description
		}
		if c.Flags().Changed("group") {
			next["group"] = *group
		}
		if c.Flags().Changed("shards") {
			next["shards"] = *shards
		}
		if err := a.set(ctx, c, newAction(http.MethodPut, at, next)); err != nil {
			return err
		}
		if previous != nil && next["description"] == nil {
			note(c, "Virtual host %q already exists.", args[0])
		}
		return nil
	})
}

func vhostTrace() *cobra.Command {
	c := &cobra.Command{
		Use: "trace NAME", Short: "copy published and delivered messages to amq.rabbitmq.trace", Args: command.Args("NAME"),
		Example: "\n  millrace vhost trace shop\n  millrace vhost trace shop --off",
	}
	off := c.Flags().Bool("off", false, "stop tracing")
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		return changeHost(ctx, c, a, args[0], object{"tracing": !*off})
	})
}

// changeHost first checks that the virtual host exists, because the PUT would create it.
func changeHost(ctx context.Context, c *cobra.Command, a *client, name string, settings object) error {
	if err := a.do(ctx, http.MethodGet, path("vhosts", name), nil, nil); err != nil {
		return err
	}
	return a.setQuietly(ctx, c, newAction(http.MethodPut, path("vhosts", name), settings))
}

// headerSettings are the settings of a virtual host that turn headers off.
var headerSettings = map[string]string{"x-transaction-id": "ignore_transaction_id", "x-producer": "ignore_sequence", "x-sequence": "ignore_sequence"}

// setHeader turns a header of a virtual host on or off.
func setHeader(ctx context.Context, c *cobra.Command, a *client, vhost, header string, on bool) error {
	setting := headerSettings[header]
	if setting == "" {
		return command.Usagef("HEADER must be x-transaction-id, x-producer or x-sequence, not %q", header)
	}
	return changeHost(ctx, c, a, vhost, object{setting: !on})
}

func vhostUseHeader() *cobra.Command {
	c := &cobra.Command{
		Use: "use-header NAME HEADER", Short: "let x-transaction-id hold messages, or x-sequence drop duplicates", Args: command.Args("NAME", "HEADER"),
		Long: "Turn on a header in a virtual host. x-transaction-id then holds a message until its commit,\n" +
			"and x-producer with x-sequence drops a repeated number. Until then they are ordinary headers.",
		Example: "\n  millrace vhost use-header shop x-sequence",
	}
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		return setHeader(ctx, c, a, args[0], args[1], true)
	})
}

func vhostIgnoreHeader() *cobra.Command {
	c := &cobra.Command{
		Use: "ignore-header NAME HEADER", Short: "treat x-transaction-id or x-sequence as an ordinary header", Args: command.Args("NAME", "HEADER"),
		Long: "Treat x-transaction-id, or x-producer with x-sequence, as ordinary headers in a virtual host again.\n" +
			"A message that also has x-transaction-check stays transactional.",
		Example: "\n  millrace vhost ignore-header --release shop x-transaction-id",
	}
	off := c.Flags().Bool("off", false, "turn the header on, as use-header does")
	release := c.Flags().Bool("release", false, "also deliver the messages that x-transaction-id alone has held")
	yesFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		if *release && (*off || args[1] != "x-transaction-id") {
			return command.Usagef("--release works only with x-transaction-id, and without --off")
		}
		// The setting comes first: a transactional message with the id of a released one would be refused.
		if err := setHeader(ctx, c, a, args[0], args[1], *off); err != nil || !*release {
			return err
		}
		return a.act(ctx, c, newAction(http.MethodPost, path("transactions", args[0], "unchecked", "release"), nil))
	})
}

func vhostDelete() *cobra.Command {
	c := &cobra.Command{
		Use: "delete NAME", Short: "delete a virtual host and everything in it", Args: command.Args("NAME"),
		Long: "Delete a virtual host and everything in it. At a terminal, the command asks first if the virtual host has messages.",
	}
	yesFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		a.cautious = true // the command names none of the queues that it deletes
		return a.act(ctx, c, newAction(http.MethodDelete, path("vhosts", args[0]), nil))
	})
}
