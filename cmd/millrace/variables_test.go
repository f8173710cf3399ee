package main_test

import (
	"fmt"
	"strings"
	"testing"

	main "github.com/millrace-mq/millrace/cmd/millrace"
)

func TestVariablesThatResembleNoSettingAreIgnored(t *testing.T) {
	for name := range strings.FieldsSeq(`
		HOST HOSTS HOSTNAME PORT USER USERNAME PASS PASSWORD PASSWORD_FILE VHOST URI URLS DSN QUEUE EXCHANGE TOPIC PREFETCH TIMEOUT TLS SSL ASYNC
		AMQP_URL AMQP_HOST AMQP_PORT MQTT_HOST MQTT_PORT MQTT_URL MQTT_USER MQTT_PASSWORD MQTT_CLIENT_ID MQTT_QOS MQTT_TOPIC MQTT_SSL STOMP_HOST
		STREAM_NAME STREAM_PORT HTTP_PORT HTTP_URL DEFAULT_QUEUE DEFAULT_EXCHANGE MAX_RETRIES CONSUMER_TAG AUTH_USER DATABASE DIR TAG
		URL CA_FILE VERSION
		SERVICE_HOST SERVICE_PORT SERVICE_PORT_HTTP PORT_5672_TCP_ADDR NODES_SERVICE_HOST MQTT_SERVICE_HOST NAME ENV_MILLRACE_DATA
		TEST_KEEP TEST_BECOME API LAG QUICK RESULTS SLOW_DISK SOAK SRC`) {
		t.Setenv("MILLRACE_"+name, "1")
	}
	if warnings := wantSettings(t, "", "listen=127.0.0.1:5672"); strings.Contains(warnings, "MILLRACE_") {
		t.Errorf("warnings: %s", warnings)
	}
}

func TestAVariableThatResemblesASettingStopsTheStart(t *testing.T) {
	for typed, meant := range map[string]string{
		"MAX_QUEUS": "MAX_QUEUES", "CLUSTER_PEER": "CLUSTER_PEERS", "BACKUP_TOO": "BACKUP_TO", "TLS_VERFY": "TLS_VERIFY", "SYNK": "SYNC",
		"LISTNE": "LISTEN", "DEFINTIONS": "DEFINITIONS", "LOGLEVEL": "LOG_LEVEL", "max-queues": "MAX_QUEUES", "QUEUES_MAX": "MAX_QUEUES",
		"DEFAULT_PASSWORD": "DEFAULT_PASS", "DEFAULT_PASSWORD_FILE": "DEFAULT_PASS_FILE", "MAX_CONN": "MAX_CONNECTIONS", "DATA_DIR": "DATA",
		"CONFIG_FILE": "CONFIG", "TLS_CERTFILE": "TLS_CERT", "BACKUP_KEY": "BACKUP_KEY_FILE", "CLUSTER_SECRET": "CLUSTER_SECRET_FILE",
	} {
		t.Run(typed, func(t *testing.T) {
			t.Setenv("MILLRACE_"+typed, "1")
			want := fmt.Sprintf(`MILLRACE_%s: unknown setting; did you mean "MILLRACE_%s"?`, typed, meant)
			if _, _, err := main.Configure(""); fmt.Sprint(err) != want {
				t.Errorf("error %v, want %s", err, want)
			}
		})
	}
}
