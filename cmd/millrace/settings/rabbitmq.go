package settings

import (
	"errors"
	"math"
	"path"
	"slices"
	"strings"
)

// translation maps a key of rabbitmq.conf to a flag.
type translation struct {
	key  string // in lower case; * is a wildcard
	flag string
	// as converts the value; nil leaves it as it is. Its error may be errNextRow, an ignore or a warning.
	as func(l line, f file) (string, error)
}

// errNextRow means that a translation does not apply to a line.
var errNextRow = errors.New("the translation does not apply")

// ignore says why a line has no effect. An empty reason is not reported.
type ignore string

func (i ignore) Error() string { return string(i) }

// warning accompanies a value that is used.
type warning string

func (w warning) Error() string { return string(w) }

func matches(pattern, key string) bool {
	ok, _ := path.Match(pattern, key) // our patterns are valid
	return ok
}

// translations has the keys whose name or value differs from the flag's. The first row that applies is used. Where several keys make
// one value, each of them computes it from all.
var translations = slices.Concat([]translation{
	{"listeners.tcp", "listen", none},
	{"listeners.tcp.*", "listen", listener},
	{"listeners.ssl", "tls-listen", none},
	{"listeners.ssl.*", "tls-listen", listener},
	{"proxy_protocol", "amqp-proxy-protocol", nil},

	{"ssl_options.certfile", "tls-cert", nil},
	{"ssl_options.keyfile", "tls-key", nil},
	{"ssl_options.cacertfile", "tls-ca", nil},
	{"ssl_options.verify", "tls-verify", verification},
	{"ssl_options.fail_if_no_peer_cert", "tls-verify", verification},
	{"ssl_options.versions.*", "tls-min-version", minVersion},
	{"*ssl*.ciphers.*", "tls-ciphers", ciphers},
	{"*ssl*.depth", "tls-depth", depth},
	{"ssl_cert_login_from", "tls-cert-name", certificateField},
	{"ssl_cert_login_san_type", "tls-cert-san-type", ifLoginBySAN},
	{"ssl_cert_login_san_index", "tls-cert-san-index", ifLoginBySAN},

	{"default_pass", "default-pass", notEncrypted},
	{"loopback_users", "loopback-users", none},
	{"loopback_users.*", "loopback-users", loopbackUsers},
	{"auth_mechanisms.*", "auth-mechanisms", mechanisms},
	{"default_queue_type", "default-queue-type", lowerCase},
	{limitKeys + ".*", "vhost-defaults", vhostDefaults},
	{policyKeys + ".*", "vhost-defaults", vhostDefaults},
	{"load_definitions", "definitions", nil},
	{"management.load_definitions", "definitions", unless("load_definitions", asItIs)},
	{"definitions.local.path", "definitions", nil},

	{"heartbeat", "heartbeat", heartbeat},
	{"consumer_timeout", "consumer-timeout", consumerTimeout},
	{"max_message_size", "max-message-size", byteSize},
	{"connection_max", "max-connections", orInfinity},
	{"max_connections", "max-connections", orInfinity},
	{"mqtt.max_connections", "mqtt-max-connections", orInfinity},
	{"web_mqtt.max_connections", "mqtt-ws-max-connections", orInfinity},
	{"management.tcp.max_connections", "http-max-connections", orInfinity},
	{"management.ssl.max_connections", "https-max-connections", orInfinity},
	{"channel_max", "max-channels-per-connection", atMost(math.MaxUint16)},
	{"channel_max_per_node", "max-channels", orInfinity},
	{"consumer_max_per_channel", "max-consumers-per-channel", orInfinity},
	{"cluster_queue_limit", "max-queues", orInfinity},
	{"cluster_exchange_limit", "max-exchanges", orInfinity},
	{"vm_memory_high_watermark.relative", "memory-limit", memoryLimit},
	{"vm_memory_high_watermark.absolute", "memory-limit", memoryLimit},
	{"total_memory_available_override_value", "memory-limit", memoryLimit},
	{"disk_free_limit.relative", "disk-free-limit", diskLimit},
	{"disk_free_limit.absolute", "disk-free-limit", diskLimit},

	{"management.tcp.port", "http", httpPort},
	{"management.tcp.ip", "http", httpPort},
	{"management.ssl.port", "https", httpPort},
	{"management.ssl.ip", "https", httpPort},
	{"management.listener.port", "http", legacyListener("management.tcp")},
	{"management.listener.port", "https", legacyListener("management.ssl")},
	{"management.listener.ip", "http", legacyListener("management.tcp")},
	{"management.listener.ip", "https", legacyListener("management.ssl")},
	{"management.listener.ssl", "https", legacyListener("management.ssl")},
	{"management.*ssl*.certfile", "tls-cert", sharedFile},
	{"management.*ssl*.certfile", "https-cert", nil},
	{"management.*ssl*.keyfile", "tls-key", sharedFile},
	{"management.*ssl*.keyfile", "https-key", nil},
	{"management.*ssl*.cacertfile", "tls-ca", sharedFile},
	{"management.*ssl*.cacertfile", "https-ca", nil},
	{"management.*ssl*.verify", "https-verify", verification},
	{"management.*ssl*.fail_if_no_peer_cert", "https-verify", verification},
	{"management.*ssl*.versions.*", "https-min-version", minVersion},
	{"management.path_prefix", "http-path-prefix", nil},

	{"prometheus.tcp.listener", "metrics", httpPort},
	{"prometheus.tcp.port", "metrics", httpPort},
	{"prometheus.tcp.ip", "metrics", httpPort},
	{"prometheus.return_per_object_metrics", "metrics-per-object", nil},
	{"prometheus.authentication.enabled", "metrics-login", nil},

	{"stream.listeners.tcp", "stream", none},
	{"stream.listeners.tcp.*", "stream", listener},
	{"stream.listeners.ssl", "stream-tls", none},
	{"stream.listeners.ssl.*", "stream-tls", listener},
	{"stream.frame_max", "stream-max-frame-size", streamFrameMax},
	{"stream.advertised_host", "stream-advertise", advertised},
	{"stream.advertised_port", "stream-advertise", advertised},
	{"stream.advertised_tls_host", "stream-tls-advertise", advertised},
	{"stream.advertised_tls_port", "stream-tls-advertise", advertised},
	{"mqtt.listeners.tcp", "mqtt", none},
	{"mqtt.listeners.tcp.*", "mqtt", listener},
	{"mqtt.listeners.ssl", "mqtt-tls", none},
	{"mqtt.listeners.ssl.*", "mqtt-tls", listener},
	{"web_mqtt.tcp.listener", "mqtt-ws", httpPort},
	{"web_mqtt.tcp.port", "mqtt-ws", httpPort},
	{"web_mqtt.tcp.ip", "mqtt-ws", httpPort},
	{"web_mqtt.ssl.listener", "mqtt-wss", httpPort},
	{"web_mqtt.ssl.port", "mqtt-wss", httpPort},
	{"web_mqtt.ssl.ip", "mqtt-wss", httpPort},
	{"web_mqtt.ssl.certfile", "tls-cert", sharedFile},
	{"web_mqtt.ssl.keyfile", "tls-key", sharedFile},
	{"web_mqtt.ssl.cacertfile", "tls-ca", sharedFile},
	{"web_mqtt.allow_origins.*", "mqtt-ws-origins", listOf("web_mqtt.allow_origins.*")},
	{"mqtt.allow_anonymous", "mqtt-no-anonymous", noAnonymous},
	{"anonymous_login_user", "mqtt-no-anonymous", noAnonymous},
	{"anonymous_login_user", "mqtt-anonymous-user", nil},
	{"anonymous_login_pass", "mqtt-anonymous-pass", notEncrypted},
	{"mqtt.default_user", "mqtt-anonymous-user", nil},
	{"mqtt.default_pass", "mqtt-anonymous-pass", notEncrypted},
	{"mqtt.vhost", "mqtt-vhost", nil},
	{"mqtt.exchange", "mqtt-exchange", nil},
	{"mqtt.proxy_protocol", "mqtt-proxy-protocol", nil},
	{"mqtt.ssl_cert_login", "mqtt-cert-login", nil},
	{"mqtt.ssl_cert_client_id_from", "mqtt-cert-client-id", certificateField},
	{"mqtt.max_session_expiry_interval_seconds", "mqtt-session-expiry", sessionExpiry},
	{"mqtt.ignore_colons_in_username", "mqtt-plain-user-names", nil},
	{"mqtt.disconnect_on_unauthorized", "mqtt-unauthorized", oneOf(map[string]string{"auto": "auto", "true": "close", "false": "drop"})},
	{"mqtt.prefetch", "mqtt-prefetch", prefetch},
	{"mqtt.receive_maximum", "mqtt-receive-maximum", nil},
	{"mqtt.topic_alias_maximum", "mqtt-topic-aliases", atMost(65535)},
	{"mqtt.max_retained", "mqtt-max-retained", nil},
	{"mqtt.max_keep_alive", "mqtt-max-keep-alive", in("s")},
	{"mqtt.login_timeout", "mqtt-login-timeout", in("ms")},
	{"mqtt.sys_interval", "mqtt-sys-interval", in("s")},
	{"mqtt.response_topic_prefix", "mqtt-response-prefix", nil},

	{"log.console.level", "log-level", logLevel},
	{"log.file.level", "log-level", logLevel},
	{"log.default.level", "log-level", logLevel},
	{"log.console.formatter", "log-format", formatter},
	{"log.file.formatter", "log-format", unless("log.console.formatter", formatter)},
}, amqp1Translations, stompTranslations, loginTranslations, ldapTranslations, oauth2Translations)

// file is the whole configuration, for translations that depend on several keys.
type file struct {
	lines     []line
	memory    func() uint64 // bytes that the process may use
	clustered bool          // see Machine
}

// last returns the final value of a key, or "".
func (f file) last(key string) string {
	for _, l := range slices.Backward(f.lines) {
		if strings.EqualFold(l.key, key) {
			return l.value
		}
	}
	return ""
}

// is reports whether a key has a value, in any letter case.
func (f file) is(key, value string) bool { return strings.EqualFold(f.last(key), value) }

// isOn reports whether a key is set to true.
func (f file) isOn(key string) bool {
	on, _ := boolean(f.last(key))
	return on
}

// withKeys returns the last line of each key that matches one of the patterns.
func (f file) withKeys(patterns ...string) (found []line) {
	seen := make(map[string]bool)
	for _, l := range slices.Backward(f.lines) {
		key := strings.ToLower(l.key)
		if !seen[key] && slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, key) }) {
			seen[key] = true
			found = append(found, l)
		}
	}
	slices.Reverse(found)
	return found
}

// splitKey returns a key in lower case, cut at its last dot.
func splitKey(key string) (parent, name string) {
	key = strings.ToLower(key)
	dot := strings.LastIndexByte(key, '.')
	return key[:max(dot, 0)], key[dot+1:]
}
