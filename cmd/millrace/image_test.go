package main_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	main "github.com/millrace-mq/millrace/cmd/millrace"
)

func TestTheImageTakesTheSettingsOfRabbitMQsImage(t *testing.T) {
	const (
		guest         = "RABBITMQ_DEFAULT_USER=guest;RABBITMQ_DEFAULT_PASS=guest;"
		definitions   = `RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-rabbitmq_management load_definitions "/d.json"`
		ann           = "default_user = ann\ndefault_pass = secret\n"
		open, closed  = "loopback-users=[none] ", "loopback-users=[guest] "
		outside, only = "guest can log in from outside", "only from inside"
	)
	for name, test := range map[string]struct{ variables, file, want, warning string }{
		"nothing set":            {"", "", closed + "listen=0.0.0.0:5672 mqtt=none http=0.0.0.0:15672 metrics=0.0.0.0:15692 mqtt-ws=", only},
		"Testcontainers, Node":   {guest, "", open, outside},
		"Testcontainers, Java":   {"RABBITMQ_DEFAULT_PASS=guest", "", open, outside},
		"Testcontainers, Python": {guest + "RABBITMQ_NODE_PORT=5673", "", open + "listen=0.0.0.0:5673", outside},
		"Testcontainers, Go":     {guest, ann + tlsLines + "listeners.tcp = none", closed + "default-user=ann default-pass=secret listen=none", ""},
		"another user":           {"RABBITMQ_DEFAULT_USER=bob;RABBITMQ_DEFAULT_PASS=x", ann, closed + "default-user=bob", ""},
		"empty variables":        {"RABBITMQ_DEFAULT_USER=;MILLRACE_METRICS=", "", closed + "metrics=", only},
		"guest in the file":      {"", "default_user = guest", open, outside},
		"guest restricted":       {guest, "loopback_users.guest = true", closed, ""},
		"guest unrestricted":     {"", "loopback_users.guest = false", open, outside},
		"an address":             {"RABBITMQ_NODE_PORT=5673;RABBITMQ_NODE_IP_ADDRESS=127.0.0.1", ann, "listen=127.0.0.1:5673", ""},
		"definitions":            {definitions, ann, "definitions=/d.json", ""},
		"other Erlang arguments": {definitions + " -rabbit heartbeat 5 +S 1:1", ann, "definitions=/d.json heartbeat=5s", "ERL_ARGS"},
		"plugins":                {"RABBITMQ_ENABLED_PLUGINS_FILE=plugins", ann, "mqtt=0.0.0.0:1883 mqtt-ws=0.0.0.0:15675", "rabbitmq_top is not supported"},
		"MILLRACE_CONFIG":        {"MILLRACE_CONFIG=rabbitmq.conf", "default_user = guest\nlisten = :1\nmqtt = none", closed + "listen=:1 mqtt=none", only},
		"a cleared listener":     {"MILLRACE_CONFIG=rabbitmq.conf;MILLRACE_LISTEN=", ann + "listen = :1", "listen=:1", ""},
		"outside the image":      {guest + "MILLRACE_IMAGE=;RABBITMQ_NODE_PORT=5673", ann, closed + "default-user=guest listen=127.0.0.1:5673", ""},
	} {
		t.Run(name, func(t *testing.T) {
			folder := writeFiles(t, map[string]string{"rabbitmq.conf": test.file, "plugins": "% a comment\n[rabbitmq_web_mqtt,rabbitmq_top]."})
			t.Setenv("MILLRACE_IMAGE", "true")
			t.Setenv("RABBITMQ_CONFIG_FILE", filepath.Join(folder, "rabbitmq"))
			t.Setenv("RABBITMQ_CONFIG_FILES", filepath.Join(folder, "none"))
			for variable := range strings.SplitSeq(test.variables, ";") {
				if name, value, ok := strings.Cut(variable, "="); ok {
					if value == "plugins" || value == "rabbitmq.conf" {
						value = filepath.Join(folder, value)
					}
					t.Setenv(name, value)
				}
			}
			// A RabbitMQ on this machine may cause other warnings.
			warnings := wantSettings(t, "", test.want)
			for _, text := range []string{test.warning, outside, only, "ERL_ARGS", "comment"} {
				if strings.Contains(warnings, text) != (text == test.warning) {
					t.Errorf("want the warning %q, got:\n%s", test.warning, warnings)
				}
			}
		})
	}
}

func TestNoPortOpensThatTheFilesKeepClosed(t *testing.T) {
	const (
		both = "[rabbitmq_management,rabbitmq_prometheus]."
		cert = "management.ssl.certfile = c\nmanagement.ssl.keyfile = k\n"
		own  = "MILLRACE_CONFIG"
	)
	for name, test := range map[string]struct{ variable, file, plugins, inImage, outside string }{
		"HTTPS only":             {"", cert + "management.ssl.port = 443", both, "http=none https=:443 metrics=0.0.0.0:15692", "http=none https=:443"},
		"HTTPS by the old keys":  {"", "management.listener.ssl = true\nmanagement.listener.ssl_opts.certfile = c\nmanagement.listener.ssl_opts.keyfile = k", "", "http=none", "http=none"},
		"HTTPS without a port":   {"", cert, "", "http=none https=0.0.0.0:15671", "http=none https=127.0.0.1:15671"},
		"HTTP and HTTPS":         {own, cert + "management.ssl.port = 443\nmanagement.tcp.port = 80", both, "http=:80 https=:443", "http=:80 https=:443"},
		"no plugin with a port":  {"", "heartbeat = 30", "[rabbitmq_shovel].", "http=none metrics=none mqtt=none", "http=none metrics= mqtt=none"},
		"a dependent plugin":     {"", "heartbeat = 30", "[rabbitmq_shovel_management].", "http=0.0.0.0:15672 metrics=none", "http=127.0.0.1:15672"},
		"keys without a plugin":  {own, "management.tcp.port = 80\nprometheus.tcp.port = 90\nstomp.listeners.tcp.1 = 1", "[].", "http=none metrics=none stomp=", "http=none metrics= stomp="},
		"Millrace's own setting": {own, "http = :80", "[].", "http=:80", "http=:80"},
		"closed by the file":     {own, "listen = none\nhttp = none\nmetrics = none\nmqtt = :1", "", "listen=none http=none metrics=none", "listen=none http=none"},
		"only localhost":         {own, "listeners.tcp.1 = 127.0.0.1:5672", "", "listen=127.0.0.1:5672", "listen=127.0.0.1:5672"},
		"only IPv4":              {"", "listeners.tcp.1 = 0.0.0.0:1\nmanagement.tcp.ip = 0.0.0.0", both, "single-stack-ports=[1,15672]", "single-stack-ports=[1,15672]"},
		"IPv4 and IPv6":          {"", "listeners.tcp.1 = 0.0.0.0:1\nlisteners.tcp.2 = :::1", both, "single-stack-ports=[]", "single-stack-ports=[]"},
	} {
		t.Run(name, func(t *testing.T) {
			files := map[string]string{"rabbitmq.conf": test.file, "other.conf": test.file, "millrace.conf": "include rabbitmq.conf"}
			if test.plugins != "" {
				files["enabled_plugins"] = test.plugins
			}
			folder := writeFiles(t, files)
			t.Setenv("RABBITMQ_CONFIG_FILES", filepath.Join(folder, "none"))
			t.Setenv("RABBITMQ_ENABLED_PLUGINS_FILE", filepath.Join(folder, "enabled_plugins"))
			variable, second := own, "millrace.conf"
			if test.variable == "" {
				variable, second = "RABBITMQ_CONFIG_FILE", "other.conf"
			}
			for _, file := range []string{"rabbitmq.conf", second} {
				t.Setenv(variable, filepath.Join(folder, file))
				t.Setenv("MILLRACE_IMAGE", "true")
				wantSettings(t, "", test.inImage)
				t.Setenv("MILLRACE_IMAGE", "")
				wantSettings(t, "", test.outside)
			}
		})
	}
}

func TestTheImageAppliesErlangArguments(t *testing.T) {
	t.Setenv("MILLRACE_IMAGE", "true")
	t.Setenv("RABBITMQ_CONFIG_FILE", filepath.Join(writeFiles(t, map[string]string{"rabbitmq.conf": ""}), "rabbitmq"))
	for _, test := range []struct{ arguments, want, warning string }{
		{`"-rabbit heartbeat 7 loopback_users []"`, "heartbeat=7s loopback-users=[none]", ""},
		{`-rabbit log [{console,[{level,error}]}] default_user <<"ann">> default_pass <<"secret">>`, "log-level=error default-user=ann", ""},
		{`-rabbit tcp_listeners '[{"127.0.0.1",1}, {{127,0,0,2},2}]'`, "listen=127.0.0.1:1,127.0.0.2:2", ""},
		{`-rabbitmq_management load_definitions \"/d.json\" tcp_config [{max_connections,3}]`, "definitions=/d.json http-max-connections=3", ""},
		{`-rabbit load_definitions '"/d.json"' -rabbitmq_mqtt max_connections 4`, "definitions=/d.json mqtt-max-connections=4", ""},
		{`-rabbit channel_max 9 net_ticktime 7`, "max-channels-per-connection=9", "net_ticktime is ignored"},
		{`-setcookie secret +P 9 -ra wal_max_size_bytes 1`, "definitions=", "ignored: -setcookie, +P, -ra wal_max_size_bytes"},
	} {
		t.Setenv("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", test.arguments)
		if warnings := wantSettings(t, "", test.want); !strings.Contains(warnings, test.warning) {
			t.Errorf("%s: want the warning %q, got:\n%s", test.arguments, test.warning, warnings)
		}
	}
	for arguments, want := range map[string]string{"-rabbit consumer_timeout soon": "consumer_timeout", "-rabbit log [{": "brackets", "-rabbit vhost_max 1": "vhost_max"} {
		t.Setenv("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", arguments)
		if _, _, err := main.Configure(""); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: error %v", arguments, err)
		}
	}
}
