package main_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	main "github.com/millrace-mq/millrace/cmd/millrace"
)

// writeFiles fills a new folder, and returns it.
func writeFiles(t *testing.T, files map[string]string) (folder string) {
	t.Helper()
	folder = t.TempDir()
	for name, text := range files {
		name = filepath.Join(folder, name)
		check(t, os.MkdirAll(filepath.Dir(name), 0o700))
		check(t, os.WriteFile(name, []byte(text), 0o600))
	}
	return folder
}

// wantSettings checks a configuration against pairs flag=value, separated by spaces. It returns the warnings.
func wantSettings(t *testing.T, path, want string) (warnings string) {
	t.Helper()
	flags, notes, err := main.Configure(path)
	if err != nil {
		t.Fatalf("refused: %v", err)
	}
	for pair := range strings.FieldsSeq(want) {
		name, value, _ := strings.Cut(pair, "=")
		if got := flags.Lookup(name).Value.String(); got != value {
			t.Errorf("%s is %q, want %q", name, got, value)
		}
	}
	return strings.Join(notes, "\n")
}

const tlsLines = "listeners.ssl.default = 5671\nssl_options.certfile = c\nssl_options.keyfile = k\nssl_options.cacertfile = ca\n"

func TestValuesThatRabbitMQAcceptsAreAccepted(t *testing.T) {
	const httpLines = "\nauth_http.user_path = http://127.0.0.1/user"
	for _, test := range [][2]string{
		{"consumer_timeout = 31622400000", "consumer-timeout=366d"},
		{"consumer_timeout = 99999999999999999999999", "consumer-timeout=36500d"},
		{"consumer_timeout = +1000#one second", "consumer-timeout=1s"},
		{"heartbeat = 0", "heartbeat=0s"},
		{"heartbeat = 100000", "heartbeat=18h12m15s"},
		{"heartbeat = soon\nheartbeat = '30'# the last counts", "heartbeat=30s"},
		{"connection_max = 99999999999999999999", "max-connections=2147483647"},
		{"channel_max_per_node = 010", "max-channels=10"},
		{"loopback_users.guest = FALSE", "loopback-users=[none]"},
		{"loopback_users.guest = flase", "loopback-users=[guest]"},
		{"vm_memory_high_watermark.absolute = 2gb", "memory-limit=2GB"},
		{"vm_memory_high_watermark.absolute = 512Mi", "memory-limit=512MiB"},
		{"vm_memory_high_watermark.absolute = 500M", "memory-limit=500MB"},
		{"vm_memory_high_watermark.relative = 5.0e-1\ntotal_memory_available_override_value = 4Gi", "memory-limit=2GiB"},
		{"vm_memory_high_watermark.relative = 1.5", "memory-limit=1"},
		{"disk_free_limit.relative = 2.0\ntotal_memory_available_override_value = 1073741824", "disk-free-limit=2GiB"},
		{"disk_free_limit.absolute = 99999999999PB", "disk-free-limit=4096TiB"},
		{"default_pass = se#cret", "default-pass=se"},
		{"default_pass = '''\nit's\n'''\ndefault_user = ann", "default-pass=it's default-user=ann"},
		{"default_pass = \"open", "default-pass=\"open"},
		{"cluster_name = shop\ndefault_user = '$( cluster_name )-admin'\ndefault_pass = secret", "default-user=shop-admin"},
		{"log.file.level = <=notice", "log-level=info"},
		{"log.default.level = emergency", "log-level=error"},
		{"listeners.tcp.1 = 0.0.0.0:5672\nlisteners.tcp.2 = :::5672\nlisteners.tcp.default = 5672", "listen=0.0.0.0:5672"},
		{"listeners.tcp.default = 5672\nlisteners.tcp = none\nmqtt.listeners.tcp.1 = 1883", "listen=none mqtt=:1883"},
		{"management.listener.port = 8080\nmanagement.listener.ssl = false", "http=:8080 https="},
		{tlsLines + "management.listener.port = 8443\nmanagement.listener.ssl = true", "http=none https=:8443"},
		{"management.listener.ssl = true\nmanagement.listener.ssl_opts.certfile = c\nmanagement.listener.ssl_opts.keyfile = k", "https=:15671 tls-cert=c"},
		{tlsLines + "management.ssl.port = 1\nmanagement.ssl.certfile = c2\nmanagement.ssl.keyfile = k2", "tls-cert=c https-cert=c2 https-key=k2"},
		{tlsLines + "management.ssl.verify = verify_peer\nmanagement.ssl.fail_if_no_peer_cert = TRUE", "tls-verify=none https-verify=require"},
		{tlsLines + "ssl_options.versions.1 = tlsv1.3", "tls-min-version=1.3"},
		{tlsLines + "ssl_options.versions.1 = tlsv1.3\nssl_options.versions.2 = tlsv1.2", "tls-min-version="},
		{tlsLines + "ssl_options.crl_check = true", "tls-verify=none"},
		{tlsLines + "ssl_cert_login_from = subject_alt_name\nssl_cert_login_san_type = email", "tls-cert-name=subject_alternative_name tls-cert-san-type=email"},
		{"ssl_options.certfile = c\nssl_options.verify = verify_peer", "tls-cert= tls-verify=none"},
		{"auth_mechanisms.2 = ANONYMOUS\nauth_mechanisms.1 = EXTERNAL", "auth-mechanisms=[EXTERNAL,ANONYMOUS]"},
		{"auth_backends.1 = internal\nauth_backends.2 = cache\nauth_cache.cached_backend = http" + httpLines, "auth=[internal,http]"},
		{"auth_backends.1 = rabbit_auth_backend_cache\nauth_backends.2 = internal", "auth=[internal]"},
		{"auth_backends.1 = cache\nauth_cache.cached_backend.authn = http\nauth_cache.cached_backend.authz = internal" + httpLines, "auth=[http:internal]"},
		{"anonymous_login_user = none\nmqtt.allow_anonymous = true", "mqtt-no-anonymous=true amqp1-anonymous-user=none"},
		{"anonymous_login_user = device", "mqtt-no-anonymous=false mqtt-anonymous-user=device amqp1-anonymous-user=device"},
		{"anonymous_login_pass = secret", "mqtt-anonymous-pass=secret amqp1-anonymous-pass=secret"},
		{"mqtt.default_user = device", "mqtt-anonymous-user=device amqp1-anonymous-user=guest"},
		{"session_max_per_connection = 64\nlink_max_per_session = 4294967295", "amqp1-max-sessions=64 amqp1-max-links=2147483647"},
		{"max_link_credit = 170\nmax_incoming_window = 400", "amqp1-link-credit=170 amqp1-incoming-window=400"},
		{"stream.frame_max = 2097152", "stream-max-frame-size=2MiB"},
		{"stream.frame_max = 0", "stream-max-frame-size=512MiB"},
		{"frame_max = 0", "amqp1-max-frame-size=1MiB"},
		{"frame_max = 4096", "amqp1-max-frame-size=8KiB"},
		{"deprecated_features.permit.amqp_address_v1 = false", "amqp1-address-v1=false"},
		{"amqp1.durable_default = true\namqp1.auto_create_queues = false", "amqp1-durable-default=true amqp1-auto-create-queues=false"},
		{"amqp1.transaction_timeout = 1500", "amqp1-transaction-timeout=1.5s"},
		{"amqp1.transaction_timeout = none", "amqp1-transaction-timeout=0s"},
		{"mqtt.prefetch = 0\nmqtt.max_session_expiry_interval_seconds = 4294967295", "mqtt-prefetch=65535 mqtt-session-expiry=-1s"},
		{"prometheus.tcp.listener = none\nweb_mqtt.tcp.listener = 127.0.0.1:80", "metrics=none mqtt-ws=127.0.0.1:80"},
		{"prometheus.return_per_object_metrics = true\nprometheus.authentication.enabled = true", "metrics-per-object=true metrics-login=true"},
		{tlsLines + "ssl_options.ciphers.1 = ECDHE-RSA-AES256-GCM-SHA384\nssl_options.ciphers.2 = DHE-RSA-AES256-SHA", "tls-ciphers=ECDHE-RSA-AES256-GCM-SHA384,DHE-RSA-AES256-SHA"},
		{tlsLines + "ssl_options.verify = verify_peer\nssl_options.depth = 2\nmanagement.ssl.depth = 1", "tls-depth=2"},
		{"channel_max = 128", "max-channels-per-connection=128"},
		{"default_limits.vhosts.1.max_queues = 5", `vhost-defaults=[{"limits":{"max-queues":5}}]`},
		{"default_queue_type = quorum\nmanagement.path_prefix = /mq", "default-queue-type=quorum http-path-prefix=/mq"},
	} {
		t.Run(test[0], func(t *testing.T) { wantSettings(t, writeConfig(t, test[0]), test[1]) })
	}
}

func TestInvalidSettingsStopTheStart(t *testing.T) {
	for text, want := range map[string]string{
		"cluster-peer = a,b,c":            `:1: cluster-peer: unknown setting; did you mean "cluster-peers"?`,
		"lisen = :5672":                   `did you mean "listen"`,
		"ssl_options.verfy = verify_peer": `did you mean "ssl_options.verify"`,
		"loopback_user.ann = true":        `did you mean "loopback_users.ann"`,
		"ssl_options.verify = verify_peer\nssl_options.crl_check = peer":                          "revocation lists are not supported",
		"default_limits.vhosts.1.max_queues = many":                                               "is not a whole number",
		"default_policies.operator.a.queue_pattern = (\ndefault_policies.operator.a.expires = 1h": "defaults of virtual hosts",
		tlsLines + "ssl_options.ciphers.1 = DHE-RSA-AES256-SHA":                                   "none of the cipher suites is supported",
		tlsLines + "ssl_options.ciphers.1 = TLS_AES_256_GCM_SHA384":                               "TLS 1.3 cannot be turned off",
		"cluster_peer = a,b,c": `did you mean "cluster-peers"?`,
		"auth_backends.1 = cache\nauth_cache.cached_backend = radius":    `"radius"`,
		"auth_mechanisms.1 = RABBIT-CR-DEMO":                             "is not PLAIN, AMQPLAIN, EXTERNAL or ANONYMOUS",
		"default_user = $(default_pass)\ndefault_pass = $(default_user)": "circular reference",
		"include millrace.conf":                                          "includes itself",
		"default_pass = $(<missing)":                                     "missing",
		"default_queue_type = lazy":                                      `:1: default_queue_type: unknown default queue type "lazy"`,
		"management.path_prefix = /a/../b":                               "invalid path prefix",
		"max_link_credit = 0":                                            "--amqp1-link-credit must not be 0; the default is 2000",
		"session_max_per_connection = 65536":                             "--amqp1-max-sessions 65536 is not between 1 and 65535",
		"auth_mechanisms.1 = ANONYMOUS\nanonymous_login_user = none":     "there is no anonymous user",
		"tls-cert = c": "no TLS listen address",
	} {
		if _, _, err := main.Configure(writeConfig(t, text)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: error %v, want %q", text, err, want)
		}
	}
}

func TestFilesOfAFolderApplyInOrder(t *testing.T) {
	folder := writeFiles(t, map[string]string{
		"rabbitmq.conf":       "heartbeat = 1\ndefault_user = ann\ninclude more/*.conf # limits\nmanagement.tcp.ip = 127.0.0.2\n",
		"rabbitmq-env.conf":   "export NODENAME=rabbit",
		"more/limits.conf":    "connection_max = 5\ndefault_pass = $(<password)",
		"more/password":       "se#cret\n",
		"conf.d/20-b.conf":    "heartbeat = 3\nmanagement.tcp.port = 80",
		"conf.d/10-a.conf":    "heartbeat = 2",
		"conf.d/30-c.conf.in": "heartbeat = 4",
		"conf.d/.40-d.conf":   "not a setting",
	})
	const want = "heartbeat=3s default-user=ann max-connections=5 default-pass=se#cret http=127.0.0.2:80"
	for _, path := range []string{folder, filepath.Join(folder, "rabbitmq.conf")} {
		if warnings := wantSettings(t, path, want); warnings != "" {
			t.Errorf("%s: %s", path, warnings)
		}
	}
	wantSettings(t, filepath.Join(folder, "conf.d"), "heartbeat=3s default-user=guest")
	t.Setenv("RABBITMQ_CONFIG_FILE", filepath.Join(folder, "rabbitmq"))
	wantSettings(t, "", want)
	t.Setenv("RABBITMQ_CONFIG_FILES", filepath.Join(folder, "conf.d", "10-*"))
	wantSettings(t, "", "heartbeat=2s default-user=ann")
}

func TestOnlyThePortsOfEnabledPluginsOpen(t *testing.T) {
	const mqtt, http = "mqtt=127.0.0.1:1883", "http=127.0.0.1:15672"
	for _, test := range []struct{ conf, plugins, want, warning string }{
		{"heartbeat = 5", "", "listen=127.0.0.1:5672 mqtt=none http=none", ""},
		{"mqtt.vhost = shop\nmanagement.path_prefix = /mq", "", mqtt + " " + http, ""},
		{"stomp.listeners.tcp.1 = 1", "", "stomp=:1 mqtt=none", ""},
		{tlsLines + "management.ssl.port = 1", "", "https=:1 http=none", ""},
		{tlsLines + "management.ssl.port = 1\nmanagement.tcp.port = 2", "", "https=:1 http=:2", ""},
		{"mqtt.vhost = shop", "[rabbitmq_management_agent]. % rabbitmq_mqtt", "mqtt=none http=none", ""},
		{"", "[rabbitmq_web_mqtt,rabbitmq_shovel_management].", mqtt + " " + http, ""},
		{"mqtt.listeners.tcp.1 = 1\nstomp.listeners.tcp.1 = 2", "[rabbitmq_stomp].", "mqtt=none stomp=:2", "does not list rabbitmq_mqtt"},
		{"web_mqtt.tcp.port = 1", "[rabbitmq_mqtt].", mqtt + " mqtt-ws=", "does not list rabbitmq_web_mqtt"},
		{"http = :1\nmqtt.ws = :2", "[].", "http=:1 mqtt-ws=:2 mqtt=none", ""},
	} {
		t.Run(test.conf+test.plugins, func(t *testing.T) {
			files := map[string]string{"rabbitmq.conf": test.conf}
			if test.plugins != "" {
				files["enabled_plugins"] = test.plugins
			}
			warnings := wantSettings(t, filepath.Join(writeFiles(t, files), "rabbitmq.conf"), test.want)
			if !strings.Contains(warnings, test.warning) || test.warning == "" && strings.Contains(warnings, "does not list") {
				t.Errorf("warnings: %q", warnings)
			}
		})
	}
	wantSettings(t, filepath.Join(writeFiles(t, map[string]string{"millrace.conf": "heartbeat = 5"}), "millrace.conf"), mqtt+" "+http)
}

func TestAnotherProgramsConfDIsNotRead(t *testing.T) {
	folder := writeFiles(t, map[string]string{"millrace.conf": "", "mosquitto.conf": "", "conf.d/a.conf": "listener 1883"})
	if warnings := wantSettings(t, filepath.Join(folder, "millrace.conf"), ""); !strings.Contains(warnings, "conf.d is not read") {
		t.Errorf("warnings: %q", warnings)
	}
}

func TestConfigurationsOfImagesAndChartsAreAccepted(t *testing.T) {
	const discovery = "cluster_formation.peer_discovery_backend  = rabbit_peer_discovery_k8s\ncluster_formation.k8s.host = kubernetes.default\n" +
		"cluster_formation.target_cluster_size_hint = 1\ncluster_partition_handling = autoheal\nqueue_master_locator=min-masters\n"
	t.Run("Docker", func(t *testing.T) {
		folder := writeFiles(t, map[string]string{"conf.d/10-defaults.conf": "loopback_users.guest = false\nlog.console = true\n"})
		t.Setenv("RABBITMQ_DEFAULT_USER", "ann")
		t.Setenv("RABBITMQ_DEFAULT_PASS", "secret")
		t.Setenv("RABBITMQ_NODE_PORT", "5673")
		wantSettings(t, filepath.Join(folder, "rabbitmq.conf"), "loopback-users=[none] default-user=ann listen=127.0.0.1:5673")
		wantSettings(t, writeConfig(t, "listeners.tcp.default = 127.0.0.1:1"), "listen=127.0.0.1:1")
	})
	t.Run("Bitnami", func(t *testing.T) {
		folder := writeFiles(t, map[string]string{"password": "secret", "rabbitmq.conf": "default_user = user\nloopback_users.user = false\n" + discovery +
			"prometheus.tcp.port = 9419\ntcp_listen_options.linger.on      = true\ntotal_memory_available_override_value = 1000000000\n"})
		t.Setenv("RABBITMQ_PASSWORD_FILE", filepath.Join(folder, "password"))
		wantSettings(t, folder, "default-user=user default-pass=secret metrics=:9419 memory-limit=600MB")
		t.Setenv("RABBITMQ_DISK_FREE_ABSOLUTE_LIMIT", "1GB")
		if _, _, err := main.Configure(folder); !strings.Contains(fmt.Sprint(err), "RABBITMQ_DISK_FREE_ABSOLUTE_LIMIT") {
			t.Errorf("a limit in a variable of the image: %v", err)
		}
	})
	t.Run("cluster operator", func(t *testing.T) {
		user := tlsLines + "listeners.tcp = none\nweb_mqtt.tcp.listener = none\nstream.listeners.tcp = none\nssl_options.verify = verify_peer\n"
		for i, plugin := range []string{"management", "prometheus", "web_mqtt", "web_stomp"} {
			user += strings.ReplaceAll(fmt.Sprintf("@.port = %d\n@.certfile = c\n@.keyfile = k\n@.cacertfile = ca\n", i+1), "@", plugin+".ssl")
		}
		wantSettings(t, writeFiles(t, map[string]string{
			"conf.d/10-operator.conf": discovery + "disk_free_limit.absolute = 2GB\ncluster_name = mq\n",
			"conf.d/11-user.conf":     "default_user = default_user_x-Y\ndefault_pass = -a_B\n",
			"conf.d/90-user.conf":     user,
		}), "listen=none tls-listen=:5671 tls-verify=peer https=:1 mqtt-ws=none mqtt-wss=:3 disk-free-limit=2GB default-pass=-a_B")
	})
}

// TestEveryKeyOfRabbitMQIsHarmlessOrRefused goes through the keys of RabbitMQ that set no flag.
func TestEveryKeyOfRabbitMQIsHarmlessOrRefused(t *testing.T) {
	table, err := os.ReadFile("testdata/rabbitmq_keys.txt")
	check(t, err)
	const verifies = "ssl_options.verify = verify_peer\nmanagement.listener.ssl_opts.verify = verify_peer\n"
	for row := range strings.Lines(string(table)) {
		want, line, _ := strings.Cut(strings.TrimSpace(row), " ")
		if want == "#" {
			continue
		}
		_, _, err := main.Configure(writeConfig(t, verifies+line))
		if refused := strings.Contains(fmt.Sprint(err), ":3: "); refused != (want == "refused") || !refused && err != nil {
			t.Errorf("%s: want it %s; error %v", line, want, err)
		}
	}
}
