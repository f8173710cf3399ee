package operate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/plugins"
)

// pluginsProgram enables and disables RabbitMQ's plugins. Millrace's equivalents are always enabled.
const pluginsProgram = "rabbitmq-plugins"

var ctlPlugins = []ctlCommand{
	{"list", "[pattern]", "(built in)", "Listing plugins with pattern \".*\" ...", listPlugins},
	{"enable", "<plugin…>", "(built in)", "Enabling plugins on node $n:", enablePlugins},
	{"disable", "<plugin…>", "(built in)", "Disabling plugins on node $n:", instead("Millrace's plugin features are built in and cannot be disabled")},
	{"is_enabled", "<plugin…>", "(built in)", "", enablePlugins},
}

func listPlugins(c *ctl) error {
	if !c.flags.minimal && !c.flags.quiet {
		fmt.Fprint(c.streams.Out, safeLines(c.expand(" Configured: E = explicitly enabled; e = implicitly enabled\n | Status: * = running on $n\n |/\n")))
	}
	for _, name := range plugins.BuiltIn {
		if len(c.args) > 0 && !strings.Contains(name, c.args[0]) {
			continue
		}
		if !c.flags.minimal {
			name = "[E*] " + name
		}
		fmt.Fprintln(c.streams.Out, name)
	}
	return nil
}

// enablePlugins succeeds for built-in plugins, so that setup scripts continue.
func enablePlugins(c *ctl) error {
	var unknown []string
	for _, name := range c.args {
		if !slices.Contains(plugins.BuiltIn, name) {
			unknown = append(unknown, ":"+name)
		}
	}
	if len(unknown) > 0 {
		return failed(codeSoftware, "{:plugins_not_found, [%s]}", strings.Join(unknown, ", "))
	}
	if slices.Contains(c.args, plugins.WebMQTT) {
		fmt.Fprintln(c.streams.Err, "warning: this command opens no port; MQTT over WebSocket needs the setting mqtt-ws, such as MILLRACE_MQTT_WS=:15675")
	}
	if slices.Contains(c.args, plugins.Stream) {
		fmt.Fprintln(c.streams.Err, "warning: this command opens no port; the stream protocol needs the setting stream, such as MILLRACE_STREAM=:5552")
	}
	return saying(strings.Join(c.args, "\n"))(c)
}
