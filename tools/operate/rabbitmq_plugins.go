package operate

import (
	"fmt"
	"slices"
	"strings"
)

// pluginsProgram enables and disables RabbitMQ's plugins. Millrace's equivalents are always enabled.
const pluginsProgram = "rabbitmq-plugins"

// builtIn are the plugins whose features Millrace includes.
var builtIn = []string{
	"rabbitmq_amqp1_0", "rabbitmq_consistent_hash_exchange", "rabbitmq_delayed_message_exchange", "rabbitmq_event_exchange",
	"rabbitmq_exchange_federation", "rabbitmq_federation", "rabbitmq_federation_management", "rabbitmq_federation_prometheus",
	"rabbitmq_jms_topic_exchange", "rabbitmq_management", "rabbitmq_management_agent",
	"rabbitmq_prometheus", "rabbitmq_queue_federation", "rabbitmq_random_exchange", "rabbitmq_recent_history_exchange", "rabbitmq_sharding",
	"rabbitmq_shovel", "rabbitmq_shovel_management", "rabbitmq_shovel_prometheus", "rabbitmq_web_dispatch",
}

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
	for _, name := range builtIn {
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
		if !slices.Contains(builtIn, name) {
			unknown = append(unknown, ":"+name)
		}
	}
	if len(unknown) > 0 {
		return failed(codeSoftware, "{:plugins_not_found, [%s]}", strings.Join(unknown, ", "))
	}
	return saying(strings.Join(c.args, "\n"))(c)
}
