package operate

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
)

var offsetTable = []column[api.StoredOffset]{
	left("NAME", func(o api.StoredOffset) string { return o.Name }),
	left("PROTOCOL", func(o api.StoredOffset) string { return o.Protocol }),
	right("OFFSET", func(o api.StoredOffset) uint64 { return o.Offset }),
	right("NEXT", func(o api.StoredOffset) uint64 { return o.Next }),
	right("LAG", func(o api.StoredOffset) string { return onlyIf(o.Lag != nil, fmt.Sprint(orZero(o.Lag))) }),
	optional(left("STATE", func(o api.StoredOffset) string { return onlyIf(o.Expired, "expired") })),
}

func offsetCommands() []*cobra.Command {
	return []*cobra.Command{offsetList(), offsetSet(), offsetDelete(), offsetForgetPublishers()}
}

func offsetList() *cobra.Command {
	c := &cobra.Command{
		Use: "ls STREAM", Short: "list the offsets that a stream stores for its consumers", Args: command.Args("STREAM"),
		Long:    "List the offsets that a stream stores for its consumers. An offset has expired if retention has removed its next message.",
		Example: "\n  millrace offset ls prices\n  millrace offset ls prices --filter billing",
	}
	vhost := vhostFlag(c)
	filter := c.Flags().String("filter", "", "list only names that contain this `text`")
	var v view
	viewFlags(c, &v, 0, offsetTable)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		var all []object
		if err := a.do(ctx, http.MethodGet, path("stream-offsets", *vhost, args[0])+"?name="+url.QueryEscape(*filter), nil, &all); err != nil {
			return err
		}
		return printList(c.OutOrStdout(), v, all, offsetTable)
	})
}

func offsetSet() *cobra.Command {
	c := &cobra.Command{
		Use: "set STREAM NAME OFFSET", Short: "set the stored offset of a consumer", Args: command.Args("STREAM", "NAME", "OFFSET"),
		Long: "Set the stored offset of a consumer. A client of the stream protocol resumes after OFFSET, and an AMQP consumer tag at OFFSET.\n" +
			"Stop the consumer first, or it will store its own offset again.",
		Example: "\n  millrace offset set prices billing 4999\n  millrace offset set prices audit 0 --protocol amqp",
	}
	vhost := vhostFlag(c)
	protocol := c.Flags().String("protocol", "", "the consumer's `protocol`, stream or amqp; by default that of the existing offset, or else stream")
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		offset, err := strconv.ParseUint(args[2], 10, 63)
		if err != nil {
			return command.Usagef("the offset must be a number, 0 or more, not %q", args[2])
		}
		return a.setQuietly(ctx, c, newAction(http.MethodPut, path("stream-offsets", *vhost, args[0]), object{"name": args[1], "offset": offset, "protocol": *protocol}))
	})
}

func offsetDelete() *cobra.Command {
	c := &cobra.Command{
		Use: "delete STREAM [NAME]", Short: "delete stored offsets", Args: command.Args("STREAM", "[NAME]"),
		Long:    "Delete stored offsets. Their consumers then start like new ones. No message is deleted.",
		Example: "\n  millrace offset delete prices billing\n  millrace offset delete prices --prefix pod- --expired --dry-run",
	}
	vhost := vhostFlag(c)
	jsonFlag(c)
	dryRunFlag(c)
	prefix := c.Flags().String("prefix", "", "delete every offset whose name starts with this `text`")
	all := c.Flags().Bool("all", false, "delete every offset of the stream")
	expired := c.Flags().Bool("expired", false, "delete only offsets whose next message retention has removed")
	protocol := c.Flags().String("protocol", "", "delete only offsets of this `protocol`: stream or amqp")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		query := url.Values{"expired": {fmt.Sprint(*expired)}, "protocol": {*protocol}}
		switch hasPrefix := c.Flags().Changed("prefix"); {
		case len(args) == 2 && !hasPrefix && !*all:
			query.Set("name", args[1])
		case len(args) == 1 && (*prefix != "" && !*all || !hasPrefix && (*all || *expired)):
			query.Set("prefix", *prefix)
		default:
			return command.Usagef("specify one of a name, --prefix, --expired or --all")
		}
		action := newAction(http.MethodDelete, path("stream-offsets", *vhost, args[0])+"?"+query.Encode(), nil)
		a.consents = true // no message is lost, and a plan before the apply would replace the dry run that the broker remembers
		return a.actAndCount(ctx, c, action, "offset", "deleted")
	})
}

func offsetForgetPublishers() *cobra.Command {
	c := &cobra.Command{
		Use: "forget-publishers STREAM", Short: "forget the last ids of a stream's named publishers", Args: command.Args("STREAM"),
		Long: "Forget the last publishing ids of the named publishers that have been silent for longest, and free their memory.\n" +
			"If such a publisher sends a message again, the stream stores it twice.",
		Example: "\n  millrace offset forget-publishers readings --keep 50000 --dry-run",
	}
	vhost := vhostFlag(c)
	jsonFlag(c)
	dryRunFlag(c)
	keep := c.Flags().Int("keep", 0, "keep this `number` of publishers, those that have published last; required")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		if !c.Flags().Changed("keep") || *keep < 0 {
			return command.Usagef("specify with --keep how many publishers to keep")
		}
		return a.act(ctx, c, newAction(http.MethodDelete, fmt.Sprintf("%s?keep=%d", path("stream-sequences", *vhost, args[0]), *keep), nil))
	})
}
