package settings

import (
	"slices"
	"strings"
)

// unused are keys of rabbitmq.conf that change nothing here.
type unused struct {
	keys []string // patterns in lower case
	why  string
}

func (u unused) matches(key string) bool {
	for _, pattern := range u.keys {
		if matches(pattern, key) {
			return true
		}
	}
	return false
}

// ignored has RabbitMQ's other keys, of its plugins too. The first that matches says why.
var ignored = []unused{
	{[]string{
		"cluster_*", "mirroring_*", "net_ticktime", "distribution.*", "delegate_count", "queue_master_locator", "queue_leader_locator",
		"mnesia_*", "khepri_*", "node_tags.*", "log.mirroring.*", "log.ra.*",
	}, "a cluster is set up with cluster-peers"},
	{[]string{
		"stomp.*", "web_stomp.*", "stream.*", "amqp1_0.*", "session_max_per_connection", "link_max_per_session",
	}, "Millrace speaks AMQP 0-9-1 and MQTT only"},
	{[]string{"mqtt.*", "web_mqtt.*"}, "MQTT has no such setting here"},
	{[]string{
		"raft.*", "quorum_queue.*", "classic_queue.*", "queue_index_*", "msg_store_*", "message_store_*", "background_gc_*", "hipe_compile",
		"erlang.*", "vm_memory_calculation_strategy", "vm_memory_high_watermark_paging_ratio", "memory_monitor_interval", "default_worker_pool_size",
		"sysmon_handler.*", "socket_writer.*", "num_acceptors.*", "lazy_queue_*", "deprecated_features.*", "aws.*", "vhost_restart_strategy",
		"metadata_store.*", "prevent_startup_if_node_was_reset", "ranch_connection_max",
	}, "it tunes RabbitMQ's internals"},
	{[]string{"total_memory_available_override_value"}, "set memory-limit to a size"},
	{[]string{"default_permissions.*", "default_user_tags.*"}, "the first user is an administrator with all permissions; definitions can have others"},
	{[]string{"default_queue_type"}, "it is a property of virtual hosts, which definitions can have"},
	{[]string{"default_users.*", "default_policies.*", "default_limits.*", "vhost_max"}, "write it into a definitions file"},
	{[]string{"definitions.*"}, "definitions come from a file, named by load_definitions or definitions"},
	{[]string{"ssl_options.password"}, "keys in encrypted files are not read; decrypt the key"},
	{[]string{"ssl_options.*", "ssl_allow_poodle_attack"}, "TLS has versions 1.2 and 1.3, with the ciphers that Go takes for safe"},
	{[]string{"ssl_cert_login_san_*"}, "the first alternative name of a certificate counts"},
	{[]string{"auth_mechanisms.*"}, "PLAIN and AMQPLAIN are always offered, and EXTERNAL to clients with a certificate"},
	{[]string{"auth_*", "password_hashing_module", "credential_validator.*"}, "Millrace has no such way to log in"},
	{[]string{"management.ssl.*", "management.listener.*"}, "write management.tcp.port or management.ssl.port"},
	{[]string{"management.*", "management_agent.*", "collect_statistics*", "prometheus.*"}, "the management API has no such setting"},
	{[]string{"log.*"}, "the log goes to standard error, with one level for all"},
	{[]string{
		"frame_max", "initial_frame_max", "channel_max", "tcp_listen_options*", "handshake_timeout", "ssl_handshake_timeout", "reverse_dns_lookups",
		"consumer_disconnected_timeout", "runtime_parameters.*", "message_interceptors.*", "event_exchange.*", "motd_file", "product.*",
		"ssl_options", "trust_store.*", "shovel.*", "federation.*", "max_channels_per_connection", "amqp10_client.*", "amqp_client.*", "channel_interceptor.*",
		"exchange_types.*", "queue_types.*", "http_dispatch.*", "tracing.*",
	}, "Millrace has no such setting"},
}

// usual are settings that say what is the case here anyway. Nobody needs a warning about them.
var usual = []struct {
	key    string
	values []string
}{
	{"default_permissions.*", []string{".*"}},
	{"default_user_tags.administrator", []string{"true"}},
	{"auth_backends.*", []string{"internal", "rabbit_auth_backend_internal"}},
	{"auth_mechanisms.*", []string{"PLAIN", "AMQPLAIN"}},
	{"log.console", []string{"true"}},
	{"log.file", []string{"false"}},
	{"ssl_options.versions.*", []string{"tlsv1.2"}},
	{"reverse_dns_lookups", []string{"false"}},
}

// isSo tells whether a line says what is the case anyway.
func isSo(l line) bool {
	for _, u := range usual {
		if matches(u.key, strings.ToLower(l.key)) && slices.Contains(u.values, l.value) {
			return true
		}
	}
	return false
}
