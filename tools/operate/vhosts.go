package operate

import (
	"context"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

func vhostCommands() []*cobra.Command {
	return []*cobra.Command{
		listerOf("ls", "list virtual hosts", listVHosts, text("NAME", "name"), optional(text("GROUP", "group")),
			ifKnown("READY", "messages_ready"), ifKnown("UNACKED", "messages_unacknowledged"),
			text("DEFAULT TYPE", "default_queue_type"), text("DESCRIPTION", "description")),
		vhostAdd(), vhostTrace(), vhostDelete(),
	}
}

func listVHosts(ctx context.Context, a *api, l list) ([]object, error) {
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
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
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
		if err := a.do(ctx, http.MethodPut, at, next, nil); err != nil {
			return err
		}
		if previous != nil && next["description"] == nil {
			note(c, "Virtual host %q already exists.", args[0])
		} else {
			reportReplaced(c, fmt.Sprintf("the description of virtual host %q", args[0]), previous, next, "description")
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
	return run(c, func(ctx context.Context, _ *cobra.Command, a *api, args []string) error {
		return traceHost(ctx, a, args[0], !*off)
	})
}

// traceHost turns tracing on or off. It first checks that the virtual host exists, because the PUT would create it.
func traceHost(ctx context.Context, a *api, name string, on bool) error {
	if err := a.do(ctx, http.MethodGet, path("vhosts", name), nil, nil); err != nil {
		return err
	}
	return a.do(ctx, http.MethodPut, path("vhosts", name), object{"tracing": on}, nil)
}

func vhostDelete() *cobra.Command {
	c := &cobra.Command{Use: "delete NAME", Short: "delete a virtual host and everything in it", Args: command.Args("NAME")}
	return run(c, func(ctx context.Context, _ *cobra.Command, a *api, args []string) error {
		return a.do(ctx, http.MethodDelete, path("vhosts", args[0]), nil, nil)
	})
}
