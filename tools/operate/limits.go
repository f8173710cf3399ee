package operate

import (
	"context"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

// limitNames are the limits that there are, each with what it counts.
var limitNames = []struct{ name, about string }{
	{"max-connections", "open connections"},
	{"max-channels", "open channels, of all connections"},
	{"max-queues", "declared queues"},
	{"max-publish-rate", "messages published a second"},
	{"max-publish-bytes", "bytes published a second"},
	{"max-stored-bytes", "bytes in all queues; of virtual hosts only"},
	{"max-object-memory", "bytes of memory for queues, exchanges, bindings and MQTT state; of virtual hosts only"},
	{"max-client-memory", "bytes of memory for connections and their buffers; of virtual hosts only"},
}

func limitCommands() []*cobra.Command {
	ls := &cobra.Command{Use: "ls", Short: "list the limits of virtual hosts and users"}
	asJSON := jsonFlag(ls)
	command.OnlyLooks(ls)
	run(ls, func(ctx context.Context, c *cobra.Command, a *api, _ []string) error {
		var hosts, users []object
		if err := a.do(ctx, http.MethodGet, path("vhost-limits"), nil, &hosts); err != nil {
			return err
		}
		if err := a.do(ctx, http.MethodGet, path("user-limits"), nil, &users); err != nil {
			return err
		}
		return print(c.OutOrStdout(), *asJSON, append(hosts, users...), text("VHOST", "vhost"), text("USER", "user"), text("LIMITS", "value"))
	})
	set := limitChange("set LIMIT NUMBER", "set a limit of a virtual host or a user", "LIMIT", "NUMBER")
	set.Long = "Set a limit of a virtual host or a user. It counts at once, for open connections too. 0 allows none; a negative number is no limit.\n"
	for _, l := range limitNames {
		set.Long += "\n  " + l.name + ": " + l.about
	}
	set.Example = "\n  millrace limits set max-queues 100 --vhost shop\n  millrace limits set max-publish-rate 500 --user ann"
	return []*cobra.Command{ls, set, limitChange("clear LIMIT", "take a limit away", "LIMIT")}
}

// limitChange makes a command that changes one limit: with a number it sets it, else it takes it away.
func limitChange(use, about string, names ...string) *cobra.Command {
	c := &cobra.Command{Use: use, Short: about, Args: command.Args(names...), ValidArgsFunction: completeLimit}
	vhost := c.Flags().StringP("vhost", "p", "", "limit of this virtual `host`")
	user := c.Flags().String("user", "", "limit of this `user`")
	return run(c, func(ctx context.Context, _ *cobra.Command, a *api, args []string) error {
		if (*vhost == "") == (*user == "") {
			return command.Usagef("give --vhost or --user")
		}
		at := path("vhost-limits", *vhost, args[0])
		if *user != "" {
			at = path("user-limits", *user, args[0])
		}
		if len(args) == 1 {
			return a.do(ctx, http.MethodDelete, at, nil, nil)
		}
		return a.do(ctx, http.MethodPut, at, object{"value": guess(args[1])}, nil)
	})
}

func completeLimit(_ *cobra.Command, args []string, _ string) (all []string, _ cobra.ShellCompDirective) {
	if len(args) == 0 {
		for _, l := range limitNames {
			all = append(all, cobra.CompletionWithDesc(l.name, l.about))
		}
	}
	return all, cobra.ShellCompDirectiveNoFileComp
}
