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
	plugins    []string // the port's own plugin, and those that depend on it
}

var listeners = []Listener{
	{"mqtt", "1883", []string{"rabbitmq_mqtt", "rabbitmq_web_mqtt"}},
	{"mqtt-ws", "15675", []string{"rabbitmq_web_mqtt"}},
	{"stomp", "61613", []string{"rabbitmq_stomp", "rabbitmq_web_stomp"}},
	{"stomp-ws", "15674", []string{"rabbitmq_web_stomp"}},
	{"stream", "5552", []string{"rabbitmq_stream", "rabbitmq_stream_management"}},
}

// Listeners returns the ports that the named plugins open.
func Listeners(names []string) (opened []Listener) {
	for _, l := range listeners {
		if slices.ContainsFunc(names, func(name string) bool { return slices.Contains(l.plugins, name) }) {
			opened = append(opened, l)
		}
	}
	return opened
}
