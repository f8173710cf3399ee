package mosquitto_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/tools/operate/mosquitto"
)

// writeConfig writes a mosquitto.conf in Debian's layout: text is in a folder that the main file includes.
func writeConfig(t *testing.T, text string) (path string) {
	t.Helper()
	path, included := filepath.Join(t.TempDir(), "mosquitto.conf"), t.TempDir()
	for name, text := range map[string]string{
		path: "pid_file /run/mosquitto.pid\ninclude_dir " + included, filepath.Join(included, "README"): "listener 1",
		filepath.Join(included, "local.conf"): strings.ReplaceAll(text, "INCLUDED", included),
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return path
}

func readConfig(t *testing.T, text string) *mosquitto.Config {
	t.Helper()
	config, err := mosquitto.ReadConfig(writeConfig(t, text))
	if err != nil {
		t.Fatal(err)
	}
	return config
}

func TestConfigurationBecomesSettings(t *testing.T) {
	config := readConfig(t, `password_file /etc/mosquitto/pass words
max_queued_messages 5000
max_inflight_messages 0
persistent_client_expiration 2w
listener 1883 ::1
listener 1884
listener 0 /run/mosquitto.sock
listener 9001
protocol websockets
listener 8883
certfile /certs/my server.pem
keyfile /certs/server.key
cafile /certs/ca.pem
require_certificate true
use_identity_as_username true
connection cloud
address cloud.example:1883
topic # out
`)
	result, err := mosquitto.Migrate(mosquitto.Source{Config: config, VHost: "plant"})
	const want = `checkpoint-every = 1m
http = none
listen = none
metrics = none
mqtt = [::1]:1883,0.0.0.0:1884
mqtt-cert-login = true
mqtt-mosquitto-logins = true
mqtt-no-anonymous = true
mqtt-open-subscriptions = true
mqtt-overlap-copies = 5.0
mqtt-plain-user-names = true
mqtt-prefetch = 65535
mqtt-session-expiry = 336h
mqtt-skip-full-sessions = true
mqtt-skip-offline-qos0 = true
mqtt-tls = 0.0.0.0:8883
mqtt-unauthorized = drop
mqtt-vhost = plant
mqtt-ws = 0.0.0.0:9001
tls-ca = /certs/ca.pem
tls-cert = '/certs/my server.pem'
tls-cert-name = common_name
tls-key = /certs/server.key
tls-verify = require
`
	if _, got, _ := strings.Cut(string(result.Settings), "\n"); err != nil || got != want || config.PasswordFile != "/etc/mosquitto/pass words" {
		t.Errorf("%v, password file %s, settings:\n%s", err, config.PasswordFile, got)
	}
	notes := []string{"line 7: the listener is not converted", "each client certificate needs a user", "by default", `bridge "cloud"`}
	for i, want := range notes {
		if len(result.Notes) != len(notes) || !strings.Contains(result.Notes[i], want) {
			t.Fatalf("note %d is not %q: %q", i, want, result.Notes)
		}
	}
}

func TestOptionsBecomeTheirSettings(t *testing.T) {
	for text, want := range map[string]string{
		"allow_duplicate_messages true": "mqtt-overlap-copies = all",
		"upgrade_outgoing_qos true":     "mqtt-upgrade-qos = true",

		"listener 1\nprotocol websockets\nlistener 2\nprotocol http_api\nhttp_dir /dashboard": "mqtt = none",
		"listener 1\nlistener 2\nprotocol http_api":                                           "mqtt = 0.0.0.0:1",
		"listener 1\nsocket_domain ipv6":                                                      "mqtt = [::]:1",
		"listener 1\nlistener 2 0.0.0.0\nlistener 2 ::\nlistener 3\nsocket_domain ipv4":       "single-stack-ports = 2,3",
	} {
		result, err := mosquitto.Migrate(mosquitto.Source{Config: readConfig(t, text), VHost: "/"})
		if err != nil || !strings.Contains(string(result.Settings), "\n"+want+"\n") {
			t.Errorf("%q: %v, want %s in:\n%s", text, err, want, result.Settings)
		}
	}
}

func TestQueueLimitsBecomeAPolicy(t *testing.T) {
	const policy = `"policies":[{"vhost":"/","name":"mosquitto-queue-limits","pattern":"^mqtt-subscription-","apply-to":"queues","definition":`
	for text, want := range map[string]string{
		"max_queued_messages 0":                           "",
		"max_queued_messages 7\nqueue_qos0_messages true": "",
		"listener 1\nmax_queued_messages 7":               `{"max-length":7,"overflow":"reject-publish"}}]}`,
		"max_queued_messages 7\nmax_queued_bytes 900":     `{"max-length":7,"max-length-bytes":900,"overflow":"reject-publish"}}]}`,
	} {
		result, err := mosquitto.Migrate(mosquitto.Source{Config: readConfig(t, text), VHost: "/"})
		if _, got, _ := strings.Cut(strings.Join(strings.Fields(string(result.Definitions)), ""), policy); err != nil || got != want {
			t.Errorf("%q: %v, definitions:\n%s", text, err, result.Definitions)
		}
	}
}

func TestConfigurationsThatCannotBeConvertedSafely(t *testing.T) {
	for text, want := range map[string]string{
		"listener 1883\nmount_point a/":  "line 2: mount_point",
		"plugin dynamic_security.so":     "line 1: the users and rules of a plugin",
		"max_queued_messages many":       "line 1: ",
		"listener 1\nprotocol mqttsn":    `line 2: the protocol "mqttsn" is unknown`,
		"listener 70000":                 `line 1: "70000" is not a port`,
		"listener 1\nlistener 1":         "line 2: another listener",
		"persistent_client_expiration 3": "line 1: \"3\" is not a number followed",
		"include_dir INCLUDED":           "includes itself",
		"listener 8883\ncertfile a":      "line 2: this listener also needs a keyfile",
		"per_listener_settings true\nlistener 1\nacl_file a\nlistener 2\nacl_file b": "line 5: listeners have different values of acl_file",
	} {
		config, err := mosquitto.ReadConfig(writeConfig(t, text))
		if err == nil {
			_, err = mosquitto.Migrate(mosquitto.Source{Config: config, VHost: "/"})
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}
