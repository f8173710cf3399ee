package settings

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"path"
	"slices"
	"strconv"
	"strings"
)

// translation is a key of rabbitmq.conf that a flag stands for.
type translation struct {
	key  string // in lower case; * stands for anything
	flag string
	as   func(l line, f file) (string, error) // what the flag takes; nil if it takes the same
}

func (t translation) matches(key string) bool { return matches(t.key, key) }

func matches(pattern, key string) bool {
	ok, _ := path.Match(pattern, key) // the patterns are ours, and good
	return ok
}

// translations has the keys whose name or value differs from the flag's. Where several keys make one value, each of them
// makes it out of all.
var translations = []translation{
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
	{"ssl_cert_login_from", "tls-cert-name", nil},
	{"default_pass", "default-pass", notEncrypted},
	{"loopback_users", "loopback-users", loopbackUsers},
	{"loopback_users.*", "loopback-users", loopbackUsers},
	{"heartbeat", "heartbeat", in("s")},
	{"consumer_timeout", "consumer-timeout", in("ms")},
	{"connection_max", "max-connections", orInfinity},
	{"channel_max_per_node", "max-channels", orInfinity},
	{"consumer_max_per_channel", "max-consumers-per-channel", orInfinity},
	{"cluster_queue_limit", "max-queues", orInfinity},
	{"cluster_exchange_limit", "max-exchanges", orInfinity},
	{"vm_memory_high_watermark.relative", "memory-limit", share},
	{"vm_memory_high_watermark.absolute", "memory-limit", unless("vm_memory_high_watermark.relative", asItIs)},
	{"disk_free_limit.relative", "disk-free-limit", ofMemory},
	{"disk_free_limit.absolute", "disk-free-limit", orOfMemory},
	{"load_definitions", "definitions", nil},
	{"management.load_definitions", "definitions", nil},
	{"definitions.local.path", "definitions", nil},
	{"management.tcp.port", "http", httpPort("management.tcp")},
	{"management.tcp.ip", "http", httpPort("management.tcp")},
	{"management.ssl.port", "https", httpPort("management.ssl")},
	{"management.ssl.ip", "https", httpPort("management.ssl")},
	{"prometheus.tcp.port", "metrics", httpPort("prometheus.tcp")},
	{"prometheus.tcp.ip", "metrics", httpPort("prometheus.tcp")},
	{"mqtt.listeners.tcp", "mqtt", none},
	{"mqtt.listeners.tcp.*", "mqtt", listener},
	{"mqtt.listeners.ssl", "mqtt-tls", none},
	{"mqtt.listeners.ssl.*", "mqtt-tls", listener},
	{"web_mqtt.tcp.port", "mqtt-ws", httpPort("web_mqtt.tcp")},
	{"web_mqtt.tcp.ip", "mqtt-ws", httpPort("web_mqtt.tcp")},
	{"mqtt.vhost", "mqtt-vhost", nil},
	{"mqtt.proxy_protocol", "mqtt-proxy-protocol", nil},
	{"mqtt.allow_anonymous", "mqtt-no-anonymous", oneOf(map[string]string{"true": "false", "false": "true"})},
	{"mqtt.ssl_cert_login", "mqtt-cert-login", nil},
	{"mqtt.max_session_expiry_interval_seconds", "mqtt-session-expiry", orForever},
	{"mqtt.exchange", "mqtt-exchange", nil},
	{"anonymous_login_user", "mqtt-anonymous-user", nil},
	{"anonymous_login_pass", "mqtt-anonymous-pass", notEncrypted},
	{"mqtt.ignore_colons_in_username", "mqtt-plain-user-names", nil},
	{"mqtt.ssl_cert_client_id_from", "mqtt-cert-client-id", nil},
	{"mqtt.disconnect_on_unauthorized", "mqtt-unauthorized", oneOf(map[string]string{"auto": "auto", "true": "close", "false": "drop"})},
	{"mqtt.prefetch", "mqtt-prefetch", nil},
	{"mqtt.receive_maximum", "mqtt-receive-maximum", nil},
	{"mqtt.topic_alias_maximum", "mqtt-topic-aliases", nil},
	{"mqtt.max_retained", "mqtt-max-retained", nil},
	{"mqtt.max_keep_alive", "mqtt-max-keep-alive", in("s")},
	{"mqtt.login_timeout", "mqtt-login-timeout", in("ms")},
	{"mqtt.sys_interval", "mqtt-sys-interval", in("s")},
	{"mqtt.response_topic_prefix", "mqtt-response-prefix", nil},
	{"web_mqtt.ssl.port", "mqtt-wss", httpPort("web_mqtt.ssl")},
	{"web_mqtt.ssl.ip", "mqtt-wss", httpPort("web_mqtt.ssl")},
	{"web_mqtt.allow_origins.*", "mqtt-ws-origins", origins},
	{"auth_backends.*", "auth", authorities},
	{"auth_http.user_path", "auth-http-user", nil},
	{"auth_http.vhost_path", "auth-http-vhost", nil},
	{"auth_http.resource_path", "auth-http-resource", nil},
	{"auth_http.topic_path", "auth-http-topic", nil},
	{"auth_http.http_method", "auth-http-method", nil},
	{"auth_http.ssl_options.cacertfile", "auth-ca", nil},
	{"auth_oauth2.https.cacertfile", "auth-ca", nil},
	{"auth_oauth2.resource_server_id", "auth-oauth2-resource", nil},
	{"auth_oauth2.issuer", "auth-oauth2-issuer", nil},
	{"auth_oauth2.jwks_uri", "auth-oauth2-keys", oauth2Keys},
	{"auth_oauth2.jwks_url", "auth-oauth2-keys", oauth2Keys},
	{"auth_oauth2.signing_keys.*", "auth-oauth2-keys", oauth2Keys},
	{"auth_oauth2.preferred_username_claims.*", "auth-oauth2-username", listOf("auth_oauth2.preferred_username_claims.*")},
	{"management.ssl.certfile", "tls-cert", sameAs("ssl_options.certfile")},
	{"management.ssl.keyfile", "tls-key", sameAs("ssl_options.keyfile")},
	{"management.ssl.cacertfile", "tls-ca", sameAs("ssl_options.cacertfile")},
	{"log.console.level", "log-level", level},
	{"log.file.level", "log-level", unless("log.console.level", level)},
	{"log.console.formatter", "log-format", formatter},
	{"log.file.formatter", "log-format", unless("log.console.formatter", formatter)},
}

// file is what translations see.
type file struct {
	lines  []line
	memory func() uint64 // bytes that the process may use
}

// last returns the value that a key has in the end, empty if none.
func (f file) last(key string) string {
	for _, l := range slices.Backward(f.lines) {
		if strings.EqualFold(l.key, key) {
			return l.value
		}
	}
	return ""
}

// withKeys returns the lines with keys that match one of the patterns, the last of each key.
func (f file) withKeys(patterns ...string) (found []line) {
	for _, l := range f.lines {
		if slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, strings.ToLower(l.key)) }) {
			found = slices.DeleteFunc(found, func(earlier line) bool { return strings.EqualFold(earlier.key, l.key) })
			found = append(found, l)
		}
	}
	return found
}

// listener makes an address of a port, of address:port, and of RabbitMQ's ::1:5672. A port alone is that of all addresses.
func listener(l line, f file) (string, error) {
	kind := strings.ToLower(l.key[:strings.LastIndexByte(l.key, '.')]) + ".*"
	var all []string
	for _, one := range f.withKeys(kind) {
		host, port := "", one.value
		if colon := strings.LastIndexByte(port, ':'); colon >= 0 {
			host, port = strings.Trim(port[:colon], "[]"), port[colon+1:]
		}
		if _, err := strconv.ParseUint(port, 10, 16); err == nil {
			all = append(all, net.JoinHostPort(host, port))
		} else if one.number == l.number {
			return "", errNotAllowed(l.value, "a port or address:port")
		}
	}
	return strings.Join(all, ","), nil
}

// verification makes one word of RabbitMQ's two settings for clients' certificates.
func verification(l line, f file) (string, error) {
	allowed := []string{"verify_peer", "verify_none"}
	if strings.HasSuffix(strings.ToLower(l.key), "cert") {
		allowed = []string{"true", "false"}
	}
	if !slices.Contains(allowed, l.value) {
		return "", errNotAllowed(l.value, strings.Join(allowed, " or "))
	}
	switch {
	case f.last("ssl_options.verify") != "verify_peer":
		return "none", nil
	case f.last("ssl_options.fail_if_no_peer_cert") == "true":
		return "require", nil
	}
	return "peer", nil
}

// loopbackUsers lists the users that are set to true. guest is no exception as soon as one is mentioned.
func loopbackUsers(l line, f file) (string, error) {
	if !strings.Contains(l.key, ".") {
		return none(l, f)
	}
	if l.value != "true" && l.value != "false" {
		return "", errNotAllowed(l.value, "true or false")
	}
	restricted := map[string]bool{}
	var names []string
	for _, other := range f.lines {
		if prefix, name, _ := strings.Cut(other.key, "."); strings.EqualFold(prefix, "loopback_users") && name != "" {
			name = strings.ReplaceAll(name, `\.`, ".")
			if _, known := restricted[name]; !known {
				names = append(names, name)
			}
			restricted[name] = other.value == "true"
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !restricted[name] })
	if len(names) == 0 || f.last("loopback_users") == "none" {
		return "none", nil
	}
	return strings.Join(names, ","), nil
}

// in reads a number without a unit as one of this unit.
func in(unit string) func(line, file) (string, error) {
	return func(l line, _ file) (string, error) {
		if _, err := strconv.ParseUint(l.value, 10, 32); err == nil {
			return l.value + unit, nil
		}
		return l.value, nil
	}
}

// orInfinity reads RabbitMQ's word for no limit.
func orInfinity(l line, _ file) (string, error) {
	if l.value == "infinity" {
		return "0", nil
	}
	return l.value, nil
}

// orForever reads seconds, or RabbitMQ's word for no end.
func orForever(l line, f file) (string, error) {
	if l.value == "infinity" {
		return "-1s", nil
	}
	return in("s")(l, f)
}

// origins makes one list of the pages that may use MQTT.
func origins(_ line, f file) (string, error) {
	var all []string
	for _, l := range f.withKeys("web_mqtt.allow_origins.*") {
		all = append(all, l.value)
	}
	return strings.Join(all, ","), nil
}

// share refuses what would mean the contrary here: RabbitMQ blocks all publishers with 0.
func share(l line, _ file) (string, error) {
	if n, err := strconv.ParseFloat(l.value, 64); err != nil || n <= 0 || n > 1 {
		return "", errNotAllowed(l.value, "a share above 0 and up to 1")
	}
	return l.value, nil
}

// ofMemory reads a limit of disk space that is a multiple of the memory.
func ofMemory(l line, f file) (string, error) {
	n, err := strconv.ParseFloat(l.value, 64)
	if err != nil || !(n >= 0 && n <= 1000) {
		return "", errNotAllowed(l.value, "a multiple of the memory, like 1.5")
	}
	return strconv.FormatUint(uint64(n*float64(f.memory()>>20))<<20, 10), nil
}

// orOfMemory gives way to a limit that is a multiple of the memory, as RabbitMQ does.
func orOfMemory(l line, f file) (string, error) {
	if relative := f.last("disk_free_limit.relative"); relative != "" {
		l.value = relative
		return ofMemory(l, f)
	}
	return l.value, nil
}

// unless gives way to another key, which counts more.
func unless(preferred string, as func(line, file) (string, error)) func(line, file) (string, error) {
	return func(l line, f file) (string, error) {
		l.value = cmp.Or(f.last(preferred), l.value)
		return as(l, f)
	}
}

func asItIs(l line, _ file) (string, error) { return l.value, nil }

// oneOf translates words.
func oneOf(words map[string]string) func(line, file) (string, error) {
	return func(l line, _ file) (string, error) {
		if word, ok := words[strings.ToLower(l.value)]; ok {
			return word, nil
		}
		return "", errNotAllowed(l.value, strings.Join(slices.Sorted(maps.Keys(words)), ", "))
	}
}

var (
	level = oneOf(map[string]string{
		"debug": "debug", "info": "info", "notice": "info", "warning": "warn", "error": "error", "critical": "error", "none": "error",
	})
	formatter = oneOf(map[string]string{"plaintext": "text", "json": "json"})
	none      = oneOf(map[string]string{"none": "none"})
)

// notEncrypted refuses what only RabbitMQ can decrypt: it would be taken for the password.
func notEncrypted(l line, _ file) (string, error) {
	if strings.HasPrefix(l.value, "encrypted:") {
		return "", errors.New("is encrypted; write the password itself, or set MILLRACE_DEFAULT_PASS")
	}
	return l.value, nil
}

// sameAs refuses a value other than that of another key, if that is there: the setting is for both.
func sameAs(key string) func(line, file) (string, error) {
	return func(l line, f file) (string, error) {
		if other := f.last(key); other != "" && other != l.value {
			return "", fmt.Errorf("%q is not that of %s; all ports have the same", l.value, key)
		}
		return l.value, nil
	}
}

var standardPorts = map[string]string{"management.tcp": "15672", "management.ssl": "15671", "prometheus.tcp": "15692", "web_mqtt.tcp": "15675", "web_mqtt.ssl": "15676"}

// httpPort makes an address of a port and an IP address.
func httpPort(listener string) func(line, file) (string, error) {
	return func(_ line, f file) (string, error) {
		port := cmp.Or(f.last(listener+".port"), standardPorts[listener])
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			return "", errNotAllowed(port, "a port")
		}
		return net.JoinHostPort(f.last(listener+".ip"), port), nil
	}
}
