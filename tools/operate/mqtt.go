package operate

import "github.com/spf13/cobra"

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
	return all
}
