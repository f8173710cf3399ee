package operate

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// The columns of 'connection ls' that tell MQTT clients apart.
var (
	protocolColumn = column{title: "PROTOCOL", of: func(o object) string {
		if version, ok := strings.CutPrefix(o.text("protocol"), "MQTT "); ok {
			return "MQTT " + strings.ReplaceAll(version, "-", ".")
		}
		if isAMQP1(o) {
			return "AMQP 1.0"
		}
		return o.text("protocol")
	}}
	keepAliveColumn = column{title: "KEEP-ALIVE", right: true, of: func(o object) string {
		if o.number("timeout") == 0 {
			return "off"
		}
		return fmt.Sprintf("%.0fs", o.number("timeout"))
	}}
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
		lister("sessions", "list sessions, connected or offline", "mqtt-sessions",
			client, vhost, text("CONNECTED", "connected"), number("SUBSCRIPTIONS", "subscriptions"), number("MESSAGES", "messages"), expires),
		lister("subscriptions", "list subscriptions", "mqtt-subscriptions", client, vhost, text("FILTER", "filter"), number("QOS", "qos")),
		lister("retained", "list retained messages with the start of their payload", "mqtt-retained",
			text("TOPIC", "topic"), vhost, number("QOS", "qos"), number("BYTES", "bytes"), wide(number("RECORD", "record")), column{title: "PAYLOAD", of: payloadPreview}),
	}
	for _, c := range all {
		c.Example = "\n  millrace mqtt " + c.Use + " --filter plant"
	}
	return append(all, mqttGetRetained(), mqttDeleteSession(), mqttDeleteRetained())
}

// retainedPayload decodes the part of a retained message's payload that the API has sent. ok is false if the user may not read it.
func retainedPayload(o object) (payload []byte, isText, ok bool) {
	if o.text("payload_encoding") != "base64" {
		return []byte(o.text("payload")), true, o.at("payload") != nil
	}
	payload, err := base64.StdEncoding.DecodeString(o.text("payload"))
	return payload, false, err == nil
}

// payloadPreview shows the start of a payload in a table: text as it is, anything else in hex.
func payloadPreview(o object) string {
	const width = 60
	payload, isText, ok := retainedPayload(o)
	switch {
	case !ok:
		return "(no permission)"
	case isText:
		return shortened(terminal.Safe(string(payload[:min(len(payload), 8*width)])), width)
	}
	return shortened(fmt.Sprintf("0x%x", payload[:min(len(payload), width)]), width)
}

func mqttGetRetained() *cobra.Command {
	const most = 1 << 20 // the API's limit
	c := &cobra.Command{
		Use: "get-retained TOPIC", Short: "print the payload of a retained message", Args: command.Args("TOPIC"),
		Long:    "Print the payload of a retained message, up to 1 MiB. The message stays retained.",
		Example: "\n  millrace mqtt get-retained plant/7/state\n  millrace mqtt get-retained camera/1/snapshot > snapshot.jpg",
	}
	vhost := vhostFlag(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		query := url.Values{"topic": {args[0]}, "truncate": {fmt.Sprint(most)}}
		var found []object
		if err := a.do(ctx, http.MethodGet, path("mqtt-retained", *vhost)+"?"+query.Encode(), nil, &found); err != nil {
			return err
		}
		if len(found) == 0 {
			return fmt.Errorf("topic %q has no retained message in virtual host %q", args[0], *vhost)
		}
		payload, _, ok := retainedPayload(found[0])
		if !ok {
			return fmt.Errorf("no permission to read topic %q", args[0])
		}
		if size := int(found[0].number("bytes")); len(payload) < size {
			return fmt.Errorf("the payload has %d bytes, more than this command can print; subscribe to the topic instead", size)
		}
		out := c.OutOrStdout()
		if !terminal.Of(out).IsTerminal() {
			_, err := out.Write(payload)
			return err
		}
		for line := range strings.Lines(string(payload)) {
			if _, err := io.WriteString(out, terminal.Safe(strings.TrimSuffix(line, "\n"))+"\n"); err != nil {
				return err
			}
		}
		return nil
	})
}

func mqttDeleteSession() *cobra.Command {
	c := &cobra.Command{
		Use: "delete-session [CLIENT]", Short: "delete sessions with their subscriptions and messages", Args: command.Args("[CLIENT]"),
		Long: "Delete sessions with their subscriptions and queued messages. Connected clients are disconnected and their wills are\n" +
			"published. This also works during a memory or disk alarm.",
		Example: "\n  millrace mqtt delete-session meter-7\n  millrace mqtt delete-session --prefix meter- --dry-run",
	}
	return mqttDeleter(c, "mqtt-sessions", "client_id", "session", "client ID")
}

func mqttDeleteRetained() *cobra.Command {
	c := &cobra.Command{
		Use: "delete-retained [FILTER]", Short: "delete retained messages", Args: command.Args("[FILTER]"),
		Long: "Delete the retained messages that match a topic or topic filter. Subscribers are not notified.\n" +
			"This also works during a memory or disk alarm.",
		Example: "\n  millrace mqtt delete-retained plant/7/state\n  millrace mqtt delete-retained 'plant/+/state' --dry-run",
	}
	return mqttDeleter(c, "mqtt-retained", "filter", "retained message", "topic")
}

// mqttDeleter makes c delete items of a list. The command's argument becomes the given query parameter; name is what it selects items by.
func mqttDeleter(c *cobra.Command, list, parameter, item, name string) *cobra.Command {
	vhost, asJSON := vhostFlag(c), jsonFlag(c)
	prefix := c.Flags().String("prefix", "", "delete every "+item+" whose "+name+" starts with this `text`")
	all := c.Flags().Bool("all", false, "delete every "+item+" in the virtual host")
	dryRun := c.Flags().Bool("dry-run", false, "count the matches without deleting them")
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, args []string) error {
		query := url.Values{"dry_run": {fmt.Sprint(*dryRun)}}
		switch {
		case len(args) == 1 && *prefix == "" && !*all:
			query.Set(parameter, args[0])
		case len(args) == 0 && (*prefix != "") != *all:
			query.Set("prefix", *prefix)
		default:
			return command.Usagef("specify exactly one of a %s, --prefix or --all", name)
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
		skipped := int(answer.number("skipped"))
		noteSkipped(c, skipped, item)
		if refused := int(answer.number("refused")); refused > 0 {
			return fmt.Errorf("no permission to delete %d more", refused)
		}
		if deleted+skipped == 0 {
			fmt.Fprintf(c.ErrOrStderr(), "nothing matches in virtual host %q; use --vhost to select another\n", *vhost)
		}
		return nil
	})
}
