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

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// The columns of 'connection ls' that tell MQTT clients apart.
var (
	protocolColumn = left("PROTOCOL", func(o object) string {
		if version, ok := strings.CutPrefix(o.text("protocol"), "MQTT "); ok {
			return "MQTT " + strings.ReplaceAll(version, "-", ".")
		}
		if isAMQP1(o) {
			return "AMQP 1.0"
		}
		return o.text("protocol")
	})
	keepAliveColumn = column[object]{title: "KEEP-ALIVE", field: "timeout", right: true, of: func(o object) string {
		if o.number("timeout") == 0 {
			return "off"
		}
		return fmt.Sprintf("%.0fs", o.number("timeout"))
	}}
)

var mqttSessionTable = []column[api.MQTTSession]{
	left("CLIENT", func(s api.MQTTSession) string { return s.ClientID }),
	left("VHOST", func(s api.MQTTSession) string { return s.VHost }),
	left("CONNECTED", func(s api.MQTTSession) string { return textOf(s.Connected) }),
	right("SUBSCRIPTIONS", func(s api.MQTTSession) int { return s.Subscriptions }),
	right("MESSAGES", func(s api.MQTTSession) int { return s.Messages }),
	sortedBy("expires_in_seconds", right("EXPIRES IN", func(s api.MQTTSession) string {
		return onlyIf(s.ExpiresIn != nil, duration(float64(orZero(s.ExpiresIn))))
	})),
}

var mqttSubscriptionTable = []column[api.MQTTSubscription]{
	left("CLIENT", func(s api.MQTTSubscription) string { return s.ClientID }),
	left("VHOST", func(s api.MQTTSubscription) string { return s.VHost }),
	left("FILTER", func(s api.MQTTSubscription) string { return s.Filter }),
	right("QOS", func(s api.MQTTSubscription) int { return s.QoS }),
}

var retainedTable = []column[api.RetainedMessage]{
	left("TOPIC", func(m api.RetainedMessage) string { return m.Topic }),
	left("VHOST", func(m api.RetainedMessage) string { return m.VHost }),
	right("QOS", func(m api.RetainedMessage) int { return orZero(m.QoS) }),
	right("BYTES", func(m api.RetainedMessage) int { return m.Bytes }),
	wide(right("RECORD", func(m api.RetainedMessage) uint64 { return m.Record })),
	left("PAYLOAD", payloadPreview),
}

func mqttCommands() []*cobra.Command {
	retained := lister("retained", "list retained messages with the start of their payload", "mqtt-retained", retainedTable...)
	decodingFlags(retained)
	all := []*cobra.Command{
		lister("sessions", "list sessions, connected or offline", "mqtt-sessions", mqttSessionTable...),
		lister("subscriptions", "list subscriptions", "mqtt-subscriptions", mqttSubscriptionTable...),
		retained,
	}
	for _, c := range all {
		c.Example = "\n  millrace mqtt " + c.Use + " --filter plant"
	}
	return append(all, mqttGetRetained(), mqttDeleteSession(), mqttDeleteRetained())
}

// retainedPayload decodes the part of a retained message's payload that the API has sent. ok is false if the user may not read it.
func retainedPayload(m api.RetainedMessage) (payload []byte, isText, ok bool) {
	if text := orZero(m.Decoded).Text; text != nil {
		return []byte(*text), true, true
	}
	if m.Encoding != "base64" {
		return []byte(orZero(m.Payload)), true, m.Payload != nil
	}
	payload, err := base64.StdEncoding.DecodeString(orZero(m.Payload))
	return payload, false, err == nil
}

// payloadPreview shows the start of a payload in a table: text as it is, anything else in hex.
func payloadPreview(m api.RetainedMessage) string {
	const width = 60
	payload, isText, ok := retainedPayload(m)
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
	vhost, decoding := vhostFlag(c), decodingFlags(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		query := url.Values{"topic": {args[0]}, "truncate": {fmt.Sprint(most)}}
		if err := askToDecode(decoding, query.Set); err != nil {
			return err
		}
		var found []api.RetainedMessage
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
		decoded := orZero(found[0].Decoded)
		if decoded.Note != "" {
			note(c, "warning: %s", decoded.Note)
		}
		if size := found[0].Bytes; decoded.Truncated || decoded.Text == nil && len(payload) < size {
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
	vhost := vhostFlag(c)
	jsonFlag(c)
	yesFlag(c)
	prefix := c.Flags().String("prefix", "", "delete every "+item+" whose "+name+" starts with this `text`")
	all := c.Flags().Bool("all", false, "delete every "+item+" in the virtual host")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		query := url.Values{}
		switch {
		case len(args) == 1 && *prefix == "" && !*all:
			query.Set(parameter, args[0])
		case len(args) == 0 && (*prefix != "") != *all:
			query.Set("prefix", *prefix)
		default:
			return command.Usagef("specify exactly one of a %s, --prefix or --all", name)
		}
		outcome, err := a.perform(ctx, c, newAction(http.MethodDelete, path(list, *vhost)+"?"+query.Encode(), nil))
		if outcome != nil && api.As[api.MQTTDeletion](outcome.Answer) == (api.MQTTDeletion{}) {
			note(c, "nothing matches in virtual host %q; use --vhost to select another", *vhost)
		}
		return a.report(c, outcome, err)
	})
}
