package plugins

// WebMQTT is MQTT over WebSocket, which has no listener by default.
const WebMQTT = "rabbitmq_web_mqtt"

// Stream is the stream protocol, which has no listener by default.
const Stream = "rabbitmq_stream"

// BuiltIn lists the plugins in alphabetical order.
var BuiltIn = []string{
	"rabbitmq_amqp1_0", "rabbitmq_auth_backend_cache", "rabbitmq_auth_backend_http", "rabbitmq_auth_backend_oauth2", "rabbitmq_auth_mechanism_ssl",
	"rabbitmq_consistent_hash_exchange", "rabbitmq_delayed_message_exchange", "rabbitmq_event_exchange",
	"rabbitmq_exchange_federation", "rabbitmq_federation", "rabbitmq_federation_management", "rabbitmq_federation_prometheus",
	"rabbitmq_jms_topic_exchange", "rabbitmq_management", "rabbitmq_management_agent", "rabbitmq_mqtt",
	"rabbitmq_prometheus", "rabbitmq_queue_federation", "rabbitmq_random_exchange", "rabbitmq_recent_history_exchange", "rabbitmq_sharding",
	"rabbitmq_shovel", "rabbitmq_shovel_management", "rabbitmq_shovel_prometheus", Stream, "rabbitmq_stream_management",
	"rabbitmq_web_dispatch", WebMQTT,
}
