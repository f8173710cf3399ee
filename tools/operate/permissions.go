package operate

import (
	"context"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

func permissionCommands() []*cobra.Command {
	return []*cobra.Command{
		lister("ls", "list permissions", "permissions", text("USER", "user"), text("VHOST", "vhost"), text("CONFIGURE", "configure"), text("WRITE", "write"), text("READ", "read")),
		permissionSet(), permissionClear(),
	}
}

func permissionSet() *cobra.Command {
	c := &cobra.Command{
		Use: "set USER [CONFIGURE WRITE READ]", Short: "set a user's permissions in a virtual host", Args: command.Args("USER", "[CONFIGURE]", "[WRITE]", "[READ]"),
		Long: "Set a user's permissions in a virtual host. The three regular expressions match the queues and exchanges that the user may\n" +
			"configure (declare, delete), write to (publish) and read from (consume). '^$' allows nothing. Omit all three to allow\n" +
			"everything. If this replaces other permissions, the old ones are printed.",
		Example: "\n  millrace permission set ann\n  millrace permission set ann '^$' '^orders' '^$' --vhost shop",
	}
	vhost := vhostFlag(c)
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		p := []string{".*", ".*", ".*"}
		if n := copy(p, args[1:]); n != 0 && n != len(p) {
			return command.Usagef("specify all three patterns (CONFIGURE, WRITE and READ), or none")
		}
		return a.set(ctx, c, newAction(http.MethodPut, path("permissions", *vhost, args[0]), object{"configure": p[0], "write": p[1], "read": p[2]}))
	})
}

func permissionClear() *cobra.Command {
	c := &cobra.Command{Use: "clear USER", Short: "revoke a user's access to a virtual host", Args: command.Args("USER")}
	vhost := vhostFlag(c)
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		return a.act(ctx, c, newAction(http.MethodDelete, path("permissions", *vhost, args[0]), nil))
	})
}

func topicPermissionCommands() []*cobra.Command {
	return []*cobra.Command{
		lister("ls", "list topic permissions", "topic-permissions",
			text("USER", "user"), text("VHOST", "vhost"), text("EXCHANGE", "exchange"), text("WRITE", "write"), text("READ", "read")),
		topicPermissionSet(), topicPermissionClear(),
	}
}

func topicPermissionSet() *cobra.Command {
	c := &cobra.Command{
		Use: "set USER EXCHANGE WRITE READ", Short: "restrict a user's routing keys on a topic exchange", Args: command.Args("USER", "EXCHANGE", "WRITE", "READ"),
		Long: "Restrict a user's routing keys on a topic exchange. The two regular expressions match the keys that the user may publish with\n" +
			"and bind with. They may contain {username}, {vhost} and, for MQTT, {client_id}. MQTT uses amq.topic; write its topics with\n" +
			"slashes or dots. Without a topic permission, all keys are allowed.",
		Example: "\n  millrace topic-permission set sensor amq.topic '^plant\\.{client_id}\\.' '^$'",
	}
	vhost := vhostFlag(c)
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		next := object{"exchange": args[1], "write": args[2], "read": args[3]}
		return a.set(ctx, c, newAction(http.MethodPut, path("topic-permissions", *vhost, args[0]), next))
	})
}

func topicPermissionClear() *cobra.Command {
	c := &cobra.Command{
		Use: "clear USER [EXCHANGE]", Short: "remove a user's topic restrictions", Args: command.Args("USER", "[EXCHANGE]"),
		Long: "Remove a user's topic restrictions on one exchange, or on all exchanges of the virtual host. The user may then use any\nrouting key.",
	}
	vhost := vhostFlag(c)
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		return a.act(ctx, c, newAction(http.MethodDelete, path(append([]string{"topic-permissions", *vhost}, args...)...), nil))
	})
}
