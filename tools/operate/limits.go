package operate

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
)

// limitNames lists all limits and what they count.
var limitNames = []struct{ name, about string }{
	{"max-connections", "open connections"},
	{"max-channels", "open channels across all connections"},
	{"max-queues", "declared queues"},
	{"max-publish-rate", "messages published per second"},
	{"max-publish-bytes", "bytes published per second"},
	{"max-stored-bytes", "bytes in all queues (virtual hosts only)"},
	{"max-object-memory", "bytes of memory for queues, exchanges, bindings and MQTT state (virtual hosts only)"},
	{"max-client-memory", "bytes of memory for connections and their buffers (virtual hosts only)"},
}

func limitCommands() []*cobra.Command {
	ls := &cobra.Command{Use: "ls", Short: "list the limits of virtual hosts and users"}
	columns := []column[object]{optional(text("VHOST", "vhost")), text("USER", "user"), text("LIMITS", "value")}
	var v view
	viewFlags(ls, &v, 0, columns)
	command.OnlyLooks(ls)
	run(ls, func(ctx context.Context, c *cobra.Command, a *client, _ []string) error {
		var hosts, users []object
		if err := a.do(ctx, http.MethodGet, path("vhost-limits"), nil, &hosts); err != nil {
			return err
		}
		if err := a.do(ctx, http.MethodGet, path("user-limits"), nil, &users); err != nil {
			return err
		}
		return printList(c.OutOrStdout(), v, append(hosts, users...), columns)
	})
	set := limitChange("set LIMIT NUMBER", "set a limit for a virtual host or a user", "LIMIT", "NUMBER")
	set.Long = "Set a limit for a virtual host or a user. It takes effect immediately, including for open connections. 0 allows nothing,\nand a negative number means unlimited. Bytes may have a unit, as in 10MB.\n"
	for _, l := range limitNames {
		set.Long += "\n  " + l.name + ": " + l.about
	}
	set.Example = "\n  millrace limits set max-queues 100 --vhost shop\n  millrace limits set max-publish-rate 500 --user ann"
	return []*cobra.Command{ls, set, limitChange("clear LIMIT", "remove a limit", "LIMIT")}
}

// limitChange returns a command that sets a limit if it is given a number, and otherwise removes the limit.
func limitChange(use, about string, names ...string) *cobra.Command {
	c := &cobra.Command{Use: use, Short: about, Args: command.Args(names...), ValidArgsFunction: completeLimit}
	vhost := c.Flags().StringP("vhost", "p", "", "the virtual `host` that the limit applies to")
	user := c.Flags().String("user", "", "the `user` that the limit applies to")
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		if (*vhost == "") == (*user == "") {
			return command.Usagef("specify either --vhost or --user")
		}
		at := path("vhost-limits", *vhost, args[0])
		if *user != "" {
			at = path("user-limits", *user, args[0])
		}
		if len(args) == 1 {
			return a.act(ctx, c, newAction(http.MethodDelete, at, nil))
		}
		warnOfMissingUnit(c, args[0], args[1])
		return a.set(ctx, c, newAction(http.MethodPut, at, object{"value": parseValue(args[1])}))
	})
}

// warnOfMissingUnit says how a limit on bytes is read if it has no unit, and leaves room for hardly anything.
func warnOfMissingUnit(c *cobra.Command, limit, value string) {
	const fewBytes = 1024
	if n, _ := strconv.Atoi(value); n > 0 && n <= fewBytes && (strings.HasSuffix(limit, "-bytes") || strings.HasSuffix(limit, "-memory")) {
		fmt.Fprintf(c.ErrOrStderr(), "%s: %s is read as %s, which is unusually little; add a unit such as MB\n", c.CommandPath(), limit, units.Count(n, "byte"))
	}
}

func completeLimit(_ *cobra.Command, args []string, _ string) (all []string, _ cobra.ShellCompDirective) {
	if len(args) == 0 {
		for _, l := range limitNames {
			all = append(all, cobra.CompletionWithDesc(l.name, l.about))
		}
	}
	return all, cobra.ShellCompDirectiveNoFileComp
}
