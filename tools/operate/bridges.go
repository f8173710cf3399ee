package operate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// bridgePath returns the path of the parameter that defines a bridge.
func bridgePath(kind, vhost, name string) string {
	if kind == api.Upstream {
		return path("parameters", "federation-upstream", vhost, name)
	}
	return path("parameters", "shovel", vhost, name)
}

func bridgeCommands() []*cobra.Command {
	return []*cobra.Command{
		bridgeList(), noun("add", "add a shovel, an MQTT bridge or a federation upstream", shovelAdd(), mqttBridgeAdd(), upstreamAdd()), bridgeRestart(), bridgeResume(), bridgeDelete(),
	}
}

var bridgeTable = []column[api.Bridge]{
	left("NAME", func(b api.Bridge) string { return b.Name }),
	left("VHOST", func(b api.Bridge) string { return b.VHost }),
	wide(left("KIND", func(b api.Bridge) string { return b.Kind })),
	left("STATE", func(b api.Bridge) string { return b.State }),
	left("FROM", func(b api.Bridge) string { return bridgeEnd(b.From) }),
	left("TO", func(b api.Bridge) string { return bridgeEnd(b.To) }),
	wide(right("FORWARDED", func(b api.Bridge) int64 { return b.Forwarded })),
	right("RATE", func(b api.Bridge) string { return onlyIf(b.Rate != nil, rateText(orZero(b.Rate).PerSecond)) }),
	right("BACKLOG", func(b api.Bridge) string { return onlyIf(b.Backlog != nil, fmt.Sprint(orZero(b.Backlog))) }),
	optional(left("CAUSE", func(b api.Bridge) string { return b.Cause })),
}

func bridgeList() *cobra.Command {
	c := lister("ls", "list shovels and federation links", "bridges", bridgeTable...)
	c.Long = "List shovels and federation links. An upstream has a row for each exchange or queue that it feeds, or one with the state\n" +
		"'unused' if no policy applies it to any. RATE is in messages per second. BACKLOG is the number of messages that wait at\n" +
		"the source, if that is known. URIs are shown without user and password."
	return c
}

// bridgeEnd describes a source or a destination.
func bridgeEnd(e api.BridgeEnd) string {
	var words []string
	for _, part := range [][2]string{{"queue", e.Queue}, {"exchange", e.Exchange}, {"key", e.Key}, {"address", e.Address}, {"at", e.URI}} {
		if part[1] != "" {
			words = append(words, part[:]...)
		}
	}
	return strings.TrimPrefix(strings.Join(words, " "), "at ")
}

func bridgeRestart() *cobra.Command {
	return onBridge(&cobra.Command{
		Use: "restart NAME", Short: "reconnect a shovel, or all links of an upstream",
		Long:    "Reconnect a shovel, or all links of an upstream, at once. A bridge that is down also retries by itself.",
		Example: "\n  millrace bridge restart orders-to-cloud",
	}, func(ctx context.Context, a *client, kind, vhost, name string) error {
		return a.do(ctx, http.MethodPost, path("bridges", vhost, kind, name, "restart"), nil, nil)
	})
}

func bridgeResume() *cobra.Command {
	return run(&cobra.Command{
		Use: "resume", Short: "start the bridges that a restore has paused",
		Long: "Start the bridges of all virtual hosts after a restore from a continuous backup. They then move messages from and to other\n" +
			"brokers, and deleted bridges remove their queues there. Do this only if this broker replaces the original one.",
		Example: "\n  millrace bridge resume",
	}, func(ctx context.Context, _ *cobra.Command, a *client, _ []string) error {
		return a.do(ctx, http.MethodPost, path("bridges", "resume"), nil, nil)
	})
}

func bridgeDelete() *cobra.Command {
	c := &cobra.Command{
		Use: "delete NAME", Short: "delete a shovel or an upstream",
		Long: "Delete a shovel, or an upstream with the policies that 'millrace bridge add upstream' made for it. A source queue keeps its\n" +
			"messages, but a shovel from an exchange has a queue of its own, which is deleted with its backlog. The backlog of a\n" +
			"federated exchange stays in the link's queue at the upstream, until you add the upstream again or delete that queue.\n\n" +
			"If there is such a backlog, or it cannot be counted, the command asks first; a script needs --yes.",
		Example: "\n  millrace bridge delete orders-to-cloud",
	}
	yesFlag(c)
	return onBridge(c, func(ctx context.Context, a *client, kind, vhost, name string) error {
		at := bridgePath(kind, vhost, name)
		if kind == api.Upstream {
			at += "?policies=true"
		}
		return a.act(ctx, c, newAction(http.MethodDelete, at, nil))
	})
}

// onBridge makes c call do for the bridge that its argument names.
func onBridge(c *cobra.Command, do func(ctx context.Context, a *client, kind, vhost, name string) error) *cobra.Command {
	c.Args, c.ValidArgsFunction = command.Args("NAME"), completeBridge
	vhost := vhostFlag(c)
	wanted := c.Flags().String("kind", "", "shovel or upstream, if both have this name")
	command.Choices(c, "kind", api.Shovel, api.Upstream)
	return run(c, func(ctx context.Context, _ *cobra.Command, a *client, args []string) error {
		if *wanted != "" && *wanted != api.Shovel && *wanted != api.Upstream {
			return command.Usagef("--kind must be shovel or upstream, not %q", *wanted)
		}
		all, err := list{vhost: *vhost}.get(ctx, a, "bridges")
		if err != nil {
			return err
		}
		kind := ""
		for _, b := range api.As[[]api.Bridge](all) {
			if b.Name != args[0] || *wanted != "" && b.Kind != *wanted {
				continue
			}
			if kind != "" && kind != b.Kind {
				return command.Usagef("%q is both a shovel and an upstream; choose one with --kind", args[0])
			}
			kind = b.Kind
		}
		if kind == "" {
			return fmt.Errorf("%s %q not found in vhost %q", cmp.Or(*wanted, "bridge"), args[0], *vhost)
		}
		return do(ctx, a, kind, *vhost, args[0])
	})
}

func completeBridge(c *cobra.Command, args []string, begun string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
	defer cancel()
	if a, err := connect(c.Flags(), io.Discard); err == nil && len(args) == 0 {
		all, _ := list{vhost: c.Flag("vhost").Value.String()}.get(ctx, a, "bridges") // a shell cannot show an error
		for _, b := range api.As[[]api.Bridge](all) {
			if strings.HasPrefix(b.Name, begun) {
				names = append(names, terminal.Safe(b.Name))
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
}
