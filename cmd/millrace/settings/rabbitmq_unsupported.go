package settings

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/tools/command"
)

// unsupportedKeys describes keys of RabbitMQ and its plugins that set no flag.
type unsupportedKeys struct {
	keys string // patterns in lower case, with spaces between them
	// harmless reports whether the broker may start without a line. Nil means that it always may.
	harmless func(l line, f file) bool
	// text says why such a line is ignored. If the key can do harm, it says what to do instead, and a harmless value gets no warning.
	// A row without a text passes other values on to later rows.
	text string
}

// ignorable returns a row for keys that neither restrict, protect nor join, whatever their value.
func ignorable(keys, why string) unsupportedKeys { return unsupportedKeys{keys, nil, why} }

// only accepts the values that describe what Millrace does anyway.
func only(values ...string) func(line, file) bool {
	return func(l line, _ file) bool { return slices.Contains(values, strings.ToLower(l.value)) }
}

// inEach returns the pattern of each name in each section.
func inEach(sections, names string) (patterns string) {
	for section := range strings.FieldsSeq(sections) {
		for name := range strings.FieldsSeq(names) {
			patterns += " " + section + "." + name
		}
	}
	return patterns
}

const (
	// serverTLS and clientTLS are the sections with TLS options for the broker's ports, and for its connections to login backends.
	serverTLS = "ssl_options management.ssl management.listener.ssl_opts web_mqtt.ssl web_stomp.ssl"
	clientTLS = "auth_http.ssl_options auth_ldap.ssl_options auth_oauth2.https auth_oauth2.oauth_providers.*.https"

	notEnforced = "Millrace cannot enforce this; remove the line to start without it"
)

// unsupported lists the keys that the broker knows but does not apply. The first matching row decides, and a key without a row stops the start.
var unsupported = []unsupportedKeys{
	ignorable(inEach("cluster_formation", "discovery_retry_* *lock_retr* node_type node_cleanup.* randomized_startup_delay_range.* registration*")+
		" cluster_keepalive_interval cluster_partition_handling* cluster_tags.* mirroring_* net_ticktime distribution.* delegate_count queue_master_locator"+
		" queue_leader_locator mnesia_* khepri_* node_tags.*", "it applies to RabbitMQ clusters only"),
	{"cluster_formation.*", joinsNobody, "peer discovery is not supported; list the nodes in cluster-peers, or remove the line for a single broker"},
	ignorable("cluster_name", "set the global parameter cluster_name, in definitions or through the API"),

	{"*tcp_listen_options.ip *tcp_listen_options.ifaddr", only(), "put the address in the listener, as in listeners.tcp.default = 127.0.0.1:5672"},
	{"deprecated_features.permit.* exchange_types.*.enabled queue_types.*.enabled stomp.default_nack_requeue", only("true"), notEnforced},
	ignorable("raft.* quorum_queue.* classic_queue.* queue_index_* msg_store_* message_store_* background_gc_* hipe_compile erlang.* aws.* lazy_queue_*"+
		" vm_memory_calculation_strategy vm_memory_high_watermark_paging_ratio memory_monitor_interval default_worker_pool_size sysmon_handler.*"+
		" socket_writer.* *num_acceptors.* num_tcp_acceptors num_ssl_acceptors *tcp_listen_options* vhost_restart_strategy metadata_store.*"+
		" credentials_obfuscation.* initial_frame_max handshake_timeout ssl_handshake_timeout consumer_disconnected_timeout shovel.* federation.*"+
		" amqp10_client.* amqp_client.* tracing.* default_policies.operator.*.classic_queues.*"+
		inEach("mqtt", "durable_queue_type mailbox_soft_limit retained_message_store* subscription_ttl")+
		inEach("stream", "credits_required_for_unblocking data_dir heartbeat initial_credits read_ahead replication.*")+
		inEach("web_mqtt web_stomp", "cowboy_opts.* tcp.backlog use_file_handle_cache ws_opts.compress ws_opts.idle_timeout")+
		inEach("management.tcp management.ssl management.listener.server prometheus.tcp",
			"backlog compress idle_timeout inactivity_timeout max_keepalive request_timeout shutdown_timeout")+
		" stomp.login_timeout auth_cache.cache_module auth_cache.cache_refusals auth_http.connection_timeout auth_ldap.connection_pool_size"+
		" auth_ldap.idle_timeout auth_ldap.log", "it tunes RabbitMQ's internals"),
	{"log.console", only("true"), ""},
	{"log.file reverse_dns_lookups", only("false"), ""},
	ignorable("log.*", "the log goes to stderr and has one level"),
	ignorable("reverse_dns_lookups motd_file product.* event_exchange.protocol password_hashing_module stomp.implicit_connect stream.ssl_cert_login web_stomp.use_http_auth"+
		" web_stomp.ws_frame web_*.ws_path amqp1_0.protocol_strict_mode amqp1_0.convert_*", "Millrace has no such setting"),
	{"event_exchange.vhost amqp1_0.default_vhost", only("/"), "Millrace has no such setting; remove the line"},
	{"amqp1_0.default_user", only("guest"), "it belongs to RabbitMQ 3's plugin; use anonymous_login_user"},
	{"web_mqtt.proxy_protocol web_stomp.proxy_protocol", likeItsProtocol, "set mqtt.proxy_protocol or stomp.proxy_protocol, which apply to WebSocket too"},

	{"default_permissions.*", only(".*", "^.*$"), "the default user has all permissions; define a user with fewer in a definitions file"},
	{
		"default_user_tags.*", func(_ line, f file) bool { return f.isOn("default_user_tags.administrator") },
		"the default user is an administrator; define any other in a definitions file",
	},
	{"default_users.*", only(), "define users in a definitions file"},
	ignorable("definitions.hashing.*", "definitions are always compared by SHA-256"),
	{
		"definitions.import_backend definitions.https.* definitions.tls.*", only("local_filesystem", "local", "rabbit_definitions_import_local_filesystem"),
		"definitions are loaded only from a local file or folder; set load_definitions",
	},

	{"auth_ldap.* auth_http.* auth_oauth2.*", isOfUnusedBackend, ""},
	ignorable("auth_ldap.other_bind* auth_ldap.group_lookup_base", "it serves only LDAP queries"),
	ignorable("auth_ldap.ssl_options.verify", "the certificates of LDAP servers are always verified"),
	ignorable("auth_oauth2.*_endpoint", "the web console has no single sign-on"),
	{"http_dispatch.auth_backends.*", listsAllBackends, "the management API uses all of auth_backends; remove the line to admit their users"},
	{"credential_validator.*", only("rabbit_credential_validator_accept_everything"), notEnforced},

	ignorable(inEach(serverTLS+" "+clientTLS, "honor_cipher_order honor_ecc_order client_renegotiation secure_renegotiate reuse_sessions log_alert"+
		" log_level dh dhfile bypass_pem_cache hibernate_after backlog")+" ssl_allow_poodle_attack"+
		inEach(clientTLS, "depth fail_if_no_peer_cert hostname_verification sni"), "Millrace uses Go's TLS defaults"),
	ignorable(inEach(serverTLS+" "+clientTLS, "password"), "encrypted private keys are not supported; decrypt the key"),
	{"ssl_options management.listener.ssl_opts auth_*.ssl_options", only("none"), "use none, or the keys below this one"},
	{inEach(serverTLS, "crl_check crl_sources.*"), checksNoRevocation, "revocation lists are not supported; delete the users of revoked certificates, and remove the line"},
	{
		inEach("web_mqtt.ssl web_stomp.ssl", "verify fail_if_no_peer_cert cacertfile"), verifiesNoMore,
		"WebSocket ports verify clients as ssl_options says; give that section the same verify, fail_if_no_peer_cert and cacertfile",
	},
	ignorable(inEach("web_mqtt.ssl web_stomp.ssl", "certfile keyfile"), "these ports use the certificate of ssl_options"),
	{inEach(clientTLS+" web_mqtt.ssl web_stomp.ssl", "versions.*"), asksForNoNewerTLS, "only ssl_options and management.ssl can require TLS 1.3"},
	ignorable("prometheus.ssl.*", "the Prometheus port has no TLS; scrape /metrics on the HTTPS management port"),

	{"prometheus.path", only("/metrics"), "the path is always /metrics; remove the line"},
	{"management.listener.ssl management.disable_basic_auth management.oauth_disable_basic_auth management.restrictions.* mqtt.sparkplug" +
		" stomp.hide_server_info prevent_startup_if_node_was_reset" + inEach(clientTLS, "crl_check"), only("false"), notEnforced},
	ignorable(inEach("management", "cors.* db_cache_multiplier delegate_count disable_stats enable_queue_totals http_log_dir oauth_* rates_mode"+
		" require_auth_for_api_reference sample_retention_policies.*")+" management_agent.disable_metrics_collector collect_statistics*",
		"Millrace has no such management or metrics setting"),
	{"ranch_connection_max web_stomp.max_connections stomp.max_connections stream.max_connections", only("infinity"), "use connection_max, which limits all protocols together"},
	{"mqtt.max_packet_size_* stomp.max_frame_size web_*.ws_opts.max_frame_size", only("infinity"), "use max_message_size, which limits all protocols"},
	{"vhost_max runtime_parameters.* trust_store.* *message_interceptors.* channel_interceptor.* *.filter_aggregated_queue_metrics_pattern" +
		" mqtt.ssl_cert_login_san_*" + inEach("management", "csp.* headers.* hsts.* http.max_body_size login_session_timeout") +
		inEach(serverTLS+" "+clientTLS, "cert certfile keyfile key.* psk_identity"), only("infinity"), notEnforced},
}

// unsupportedPatterns has the patterns of each row of unsupported.
var unsupportedPatterns = func() (all [][]string) {
	for _, row := range unsupported {
		all = append(all, strings.Fields(row.keys))
	}
	return all
}()

// checkUnsupported returns why a line that sets no flag may be ignored, or "" if that needs no warning. It fails unless the line is harmless.
func checkUnsupported(l line, f file, flags *pflag.FlagSet) (why string, err error) {
	key := strings.ToLower(l.key)
	for i, patterns := range unsupportedPatterns {
		switch row := unsupported[i]; {
		case !slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, key) }):
		case row.harmless == nil:
			return row.text, nil
		case row.harmless(l, f):
			return "", nil
		case row.text != "":
			return "", errors.New(row.text)
		}
	}
	advice := command.Suggestion(key, keysLike(key, flags))
	if advice == "" {
		advice = "; correct it or remove the line. 'millrace serve --help all' lists the settings"
	}
	return "", errors.New("unknown setting" + advice)
}

// keysLike returns the keys that set a flag. A wildcard at the end becomes the last part of key.
func keysLike(key string, flags *pflag.FlagSet) (all []string) {
	flags.VisitAll(func(f *pflag.Flag) { all = append(all, f.Name) })
	parent, last := splitKey(key)
	for _, t := range translations {
		if prefix, isList := strings.CutSuffix(t.key, "*"); isList && parent != "" {
			t.key = prefix + last
		}
		if !strings.ContainsAny(t.key, "*[") && flags.Lookup(t.flag) != nil && !slices.Contains(all, t.key) {
			all = append(all, t.key)
		}
	}
	return all
}

// joinsNobody reports whether RabbitMQ's peer discovery is needless: the broker has its own list of peers, or is meant to be alone.
func joinsNobody(l line, f file) bool {
	return f.clustered || f.last("cluster-peers")+f.last("cluster_peers") != "" || f.is("cluster_formation.target_cluster_size_hint", "1") ||
		strings.HasSuffix(l.value, "classic_config") // it has only the nodes of other lines
}

func likeItsProtocol(l line, f file) bool {
	return !f.isOn(l.key) || f.isOn(strings.TrimPrefix(strings.ToLower(l.key), "web_"))
}

func isOfUnusedBackend(l line, f file) bool {
	backend, _, _ := strings.Cut(strings.TrimPrefix(strings.ToLower(l.key), "auth_"), ".")
	return !f.usesBackend(backend) && f.last("auth_backends.1")+f.last("auth_backends.1.authn") != ""
}

// listsAllBackends reports whether RabbitMQ's management API would admit the users of every auth backend.
func listsAllBackends(_ line, f file) bool {
	backends, listed := f.withKeys("auth_backends.*"), f.withKeys("http_dispatch.auth_backends.*")
	if len(backends) == 0 {
		backends = []line{{value: "internal"}}
	}
	return !slices.ContainsFunc(backends, func(b line) bool {
		return !slices.ContainsFunc(listed, func(l line) bool { return backendName(l.value) == backendName(b.value) })
	})
}

func checksNoRevocation(l line, f file) bool {
	section, _, _ := strings.Cut(strings.ToLower(l.key), ".crl_")
	check := f.last(section + ".crl_check")
	on, isBoolean := boolean(check)
	return check == "" || isBoolean && !on || !f.is(section+".verify", "verify_peer")
}

// verifiesNoMore reports whether a WebSocket plugin refuses no client that the options of all other ports admit.
func verifiesNoMore(l line, f file) bool {
	section, _ := splitKey(l.key)
	if verify := f.last(section + ".verify"); verify == "" || strings.EqualFold(verify, "verify_none") {
		return true
	}
	authority := f.last(section + ".cacertfile")
	return f.is("ssl_options.verify", "verify_peer") && (authority == "" || authority == f.last("ssl_options.cacertfile")) &&
		(f.isOn("ssl_options.fail_if_no_peer_cert") || !f.isOn(section+".fail_if_no_peer_cert"))
}

func asksForNoNewerTLS(l line, f file) bool {
	section, _ := splitKey(l.key)
	return !f.allowsOnlyTLS13(section) || strings.HasPrefix(section, "web_") && f.allowsOnlyTLS13("ssl_options.versions")
}
