package settings

import (
	"slices"
	"strings"
)

// ignored has the keys of RabbitMQ and its plugins that have no effect here, as patterns in lower case. The first match gives the reason.
var ignored = []struct {
	keys []string
	why  string
}{
	{[]string{"cluster_formation.*"}, "peer discovery is not supported; without cluster-peers this broker runs standalone"},
	{[]string{"cluster_name"}, "set the global parameter cluster_name, in definitions or through the API"},
	{[]string{
		"cluster_*", "mirroring_*", "net_ticktime", "distribution.*", "delegate_count", "queue_master_locator", "queue_leader_locator",
		"mnesia_*", "khepri_*", "node_tags.*", "log.mirroring.*", "log.ra.*",
	}, "it applies to RabbitMQ clusters only"},
	{[]string{"stomp.*", "web_stomp.*"}, "Millrace has no such STOMP setting"},
	{[]string{"auth_ldap.ssl_options.verify"}, "the certificates of LDAP servers are always verified"},
	{[]string{"stream.*"}, "Millrace has no such stream setting"},
	{[]string{"amqp1_0.*"}, "it belongs to RabbitMQ 3's plugin; use anonymous_login_user, default_vhost and the amqp1-… settings"},
	{[]string{"web_mqtt.ssl.*file"}, "AMQP and MQTT ports share the certificates of ssl_options"},
	{[]string{"web_mqtt.proxy_protocol"}, "mqtt.proxy_protocol applies to all MQTT ports"},
	{[]string{"mqtt.*", "web_mqtt.*"}, "Millrace has no such MQTT setting"},
	{[]string{
		"raft.*", "quorum_queue.*", "classic_queue.*", "queue_index_*", "msg_store_*", "message_store_*", "background_gc_*", "hipe_compile",
		"erlang.*", "vm_memory_calculation_strategy", "vm_memory_high_watermark_paging_ratio", "memory_monitor_interval", "default_worker_pool_size",
		"sysmon_handler.*", "socket_writer.*", "num_acceptors.*", "lazy_queue_*", "deprecated_features.*", "aws.*", "vhost_restart_strategy",
		"metadata_store.*", "prevent_startup_if_node_was_reset", "ranch_connection_max", "credentials_obfuscation.*",
	}, "it tunes RabbitMQ's internals"},
	{[]string{"default_permissions.*", "default_user_tags.*"}, "the default user is an administrator with all permissions; use definitions for other users"},
	{[]string{"default_users.*", "default_policies.*", "default_limits.*"}, "put users, policies and limits in a definitions file"},
	{[]string{"definitions.hashing.*"}, "definitions are always compared by SHA-256"},
	{[]string{"definitions.*"}, "definitions are loaded only from a local file or folder; set load_definitions"},
	{[]string{"ssl_options.password", "management.*ssl*.password"}, "encrypted private keys are not supported; decrypt the key"},
	{[]string{"ssl_options.*", "ssl_allow_poodle_attack", "management.*ssl*.*"}, "Millrace uses Go's TLS defaults"},
	{[]string{"auth_*", "http_dispatch.*", "password_hashing_module", "credential_validator.*"}, "Millrace has no such authentication setting"},
	{[]string{"prometheus.ssl.*"}, "the Prometheus port has no TLS; scrape /metrics on the HTTPS management port"},
	{[]string{"management.*", "management_agent.*", "collect_statistics*", "prometheus.*"}, "Millrace has no such management or metrics setting"},
	{[]string{"log.*"}, "the log goes to stderr and has one level"},
	{[]string{
		"initial_frame_max", "channel_max", "tcp_listen_options*", "handshake_timeout", "ssl_handshake_timeout", "reverse_dns_lookups",
		"consumer_disconnected_timeout", "runtime_parameters.*", "message_interceptors.*", "event_exchange.*", "motd_file", "product.*",
		"ssl_options", "trust_store.*", "shovel.*", "federation.*", "max_channels_per_connection", "amqp10_client.*", "amqp_client.*", "channel_interceptor.*",
		"exchange_types.*", "queue_types.*", "tracing.*", "vhost_max",
	}, "Millrace has no such setting"},
}

// whyIgnored returns why a key in lower case has no effect, or "" if RabbitMQ has no such key either.
func whyIgnored(key string) string {
	for _, i := range ignored {
		if slices.ContainsFunc(i.keys, func(pattern string) bool { return matches(pattern, key) }) {
			return i.why
		}
	}
	return ""
}

// usual has the values that describe what Millrace does anyway.
var usual = []struct {
	key    string
	values []string
}{
	{"default_permissions.*", []string{".*"}},
	{"default_user_tags.administrator", []string{"true"}},
	{"definitions.import_backend", []string{"local_filesystem", "local", "rabbit_definitions_import_local_filesystem"}},
	{"management.listener.ssl", []string{"false"}},
	{"prometheus.path", []string{"/metrics"}},
	{"log.console", []string{"true"}},
	{"log.file", []string{"false"}},
	{"reverse_dns_lookups", []string{"false"}},
}

// isUsual reports whether an ignored line needs no warning.
func isUsual(l line) bool {
	for _, u := range usual {
		if matches(u.key, strings.ToLower(l.key)) && slices.Contains(u.values, strings.ToLower(l.value)) {
			return true
		}
	}
	return false
}
