package operate

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

func mqttCommands() []*cobra.Command {
	client, vhost := text("CLIENT", "client_id"), text("VHOST", "vhost")
	expires := column{title: "EXPIRES IN", right: true, of: func(o object) string {
		if o.at("expires_in_seconds") == nil {
			return ""
		}
		return duration(o.number("expires_in_seconds"))
	}}
	all := []*cobra.Command{
		lister("sessions", "list sessions, with and without a connection", "mqtt-sessions",
			client, vhost, text("CONNECTED", "connected"), number("SUBSCRIPTIONS", "subscriptions"), number("MESSAGES", "messages"), expires),
		lister("subscriptions", "list subscriptions", "mqtt-subscriptions", client, vhost, text("FILTER", "filter"), number("QOS", "qos")),
		lister("retained", "list the topics that have a retained message", "mqtt-retained", text("TOPIC", "topic"), vhost, number("BYTES", "bytes"), number("RECORD", "record")),
	}
	for _, c := range all {
		c.Example = "\n  millrace mqtt " + c.Use + " --filter plant"
	}
	return append(all, mqttDeleteSession(), mqttDeleteRetained())
}

func mqttDeleteSession() *cobra.Command {
	c := &cobra.Command{
		Use: "delete-session [CLIENT]", Short: "delete sessions with their subscriptions and messages", Args: command.Args("[CLIENT]"),
		Long:    "Delete sessions with their subscriptions and messages, also during an alarm. Their clients are disconnected, and their wills\nare published.",
		Example: "\n  millrace mqtt delete-session meter-7\n  millrace mqtt delete-session --prefix meter- --dry-run",
	}
	return mqttDeleter(c, "mqtt-sessions", "client_id", "session")
}

func mqttDeleteRetained() *cobra.Command {
	c := &cobra.Command{
		Use: "delete-retained [FILTER]", Short: "delete retained messages", Args: command.Args("[FILTER]"),
		Long:    "Delete the retained message of a topic, or those that a topic filter matches, also during an alarm. Subscribers are not told.",
		Example: "\n  millrace mqtt delete-retained plant/7/state\n  millrace mqtt delete-retained 'plant/+/state' --dry-run",
	}
	return mqttDeleter(c, "mqtt-retained", "filter", "retained message")
}

// mqttDeleter makes c delete items of a list. The command's argument becomes the given query parameter.
func mqttDeleter(c *cobra.Command, list, parameter, item string) *cobra.Command {
	vhost, asJSON := vhostFlag(c), jsonFlag(c)
	prefix := c.Flags().String("prefix", "", "delete all whose name begins with this `text`")
	all := c.Flags().Bool("all", false, "delete all in the virtual host")
	dryRun := c.Flags().Bool("dry-run", false, "only count them")
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		query := url.Values{"dry_run": {fmt.Sprint(*dryRun)}}
		switch {
		case len(args) == 1 && *prefix == "" && !*all:
			query.Set(parameter, args[0])
		case len(args) == 0 && (*prefix != "") != *all:
			query.Set("prefix", *prefix)
		default:
			return command.Usagef("give one of an argument, --prefix and --all")
		}
		var answer object
		if err := a.do(ctx, http.MethodDelete, path(list, *vhost)+"?"+query.Encode(), nil, &answer); err != nil {
			return err
		}
		if *asJSON {
			return print(c.OutOrStdout(), true, []object{answer})
		}
		deleted, verb := int(answer.number("deleted")), "deleted"
		if *dryRun {
			verb = "would be deleted"
		}
		if deleted == 1 {
			fmt.Fprintf(c.OutOrStdout(), "1 %s %s\n", item, verb)
		} else {
			fmt.Fprintf(c.OutOrStdout(), "%d %ss %s\n", deleted, item, verb)
		}
		if refused := int(answer.number("refused")); refused > 0 {
			return fmt.Errorf("no permission to delete %d more", refused)
		}
		if deleted == 0 {
			fmt.Fprintf(c.ErrOrStderr(), "nothing matches in virtual host %q; --vhost chooses another\n", *vhost)
		}
		return nil
	})
}
