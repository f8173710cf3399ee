package plugins

import "slices"

// BuiltIn lists the plugins in alphabetical order.
var BuiltIn = []string{
	"rabbitmq_amqp1_0", "rabbitmq_auth_backend_cache", "rabbitmq_auth_backend_http", "rabbitmq_auth_backend_ldap", "rabbitmq_auth_backend_oauth2",
	"rabbitmq_auth_mechanism_ssl", "rabbitmq_consistent_hash_exchange", "rabbitmq_delayed_message_exchange", "rabbitmq_event_exchange",
	"rabbitmq_exchange_federation", "rabbitmq_federation", "rabbitmq_federation_management", "rabbitmq_federation_prometheus",
	"rabbitmq_jms_topic_exchange", "rabbitmq_management", "rabbitmq_management_agent", "rabbitmq_mqtt",
	"rabbitmq_prometheus", "rabbitmq_queue_federation", "rabbitmq_random_exchange", "rabbitmq_recent_history_exchange", "rabbitmq_sharding",
	"rabbitmq_shovel", "rabbitmq_shovel_management", "rabbitmq_shovel_prometheus", "rabbitmq_stomp", "rabbitmq_stream", "rabbitmq_stream_management",
	"rabbitmq_web_dispatch", "rabbitmq_web_mqtt", "rabbitmq_web_stomp",
}

// Listener is a port that the image opens only if a plugin is enabled.
type Listener struct {
	Flag, Port string
	section    string // of rabbitmq.conf
}

var listeners = []Listener{
	{"mqtt", "1883", "mqtt"},
	{"mqtt-ws", "15675", "web_mqtt"},
	{"stomp", "61613", "stomp"},
	{"stomp-ws", "15674", "web_stomp"},
	{"stream", "5552", "stream"},
}

// Listeners returns the ports that the named plugins open.
func Listeners(names []string) (opened []Listener) {
	for _, l := range listeners {
		if Serves(names, l.section) {
			opened = append(opened, l)
		}
	}
	return opened
}

// dependants has, by section of rabbitmq.conf, the other plugins that enable the section's own.
var dependants = map[string][]string{
	"management": {"rabbitmq_federation_management", "rabbitmq_shovel_management", "rabbitmq_stream_management", "rabbitmq_top", "rabbitmq_tracing"},
	"prometheus": {"rabbitmq_federation_prometheus", "rabbitmq_shovel_prometheus"},
	"mqtt":       {"rabbitmq_web_mqtt"},
	"stomp":      {"rabbitmq_web_stomp"},
	"stream":     {"rabbitmq_stream_management"},
}

// Serves reports whether the named plugins enable the one that reads a section of rabbitmq.conf, such as web_mqtt.
func Serves(names []string, section string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		return name == "rabbitmq_"+section || slices.Contains(dependants[section], name)
	})
}
