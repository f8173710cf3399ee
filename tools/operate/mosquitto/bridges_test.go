package mosquitto_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/tools/operate/mosquitto"
)

func TestEveryBridgeOptionKeepsItsMeaningOrIsNamed(t *testing.T) {
	convert := func(lines string) (definitions, notes string) {
		result, err := mosquitto.Migrate(mosquitto.Source{Config: readConfig(t, "connection c\naddress a\ntopic t\n"+lines), VHost: "/"})
		if err != nil {
			t.Fatal(err)
		}
		return string(result.Definitions), strings.Join(result.Notes, "\n")
	}
	for lines, want := range map[string]string{
		"":                                    `"mqtt-version": "3.1.1"`,
		"notifications true":                  `"mqtt-notifications": "both"`,
		"notifications_local_only 1":          `"mqtt-notifications": "local"`,
		"notification_topic up":               `"mqtt-notification-topic": "up"`,
		"try_private false # a cloud":         `"mqtt-try-private": false`,
		"bridge_outgoing_retain false":        `"mqtt-retain": false`,
		"bridge_max_packet_size 900":          `"mqtt-max-packet-size": 900`,
		"restart_timeout 10 40":               `"reconnect-delay": 40`,
		"start_type once":                     `"reconnect-delay": 0`,
		"keepalive_interval 1":                "heartbeat=5",
		"topic # in 1 # commands":             `"# in 1"`,
		`topic # both "" ""`:                  `"# both 0 \"\""`,
		`topic "living room/#" in 1`:          `"\"living room/#\" in 1"`,
		"keepalive_interval 30s":              "heartbeat=30",
		"remote_clientid me":                  `"mqtt-client-id": "me"`,
		"username u\npassword p@":             "mqtt://u:p%40@a:1883",
		"bridge_cafile /ca\nbridge_alpn mqtt": "mqtts://a:1883?alpn=mqtt",
	} {
		if definitions, notes := convert(lines); !strings.Contains(definitions, want) || strings.Contains(notes, "not converted") {
			t.Errorf("%q does not give %s:\n%s\n%s", lines, want, definitions, notes)
		}
	}
	for lines, key := range map[string]string{"notifications false": "mqtt-notifications", "bridge_protocol_version mqttv50": "mqtt-version"} {
		if definitions, _ := convert(lines); strings.Contains(definitions, key) {
			t.Errorf("%q gives %s", lines, definitions)
		}
	}
	for _, line := range []string{
		"bridge_protocol_version mqttv31", "start_type lazy", "threshold 5", "idle_timeout 5", "cleansession true", "local_cleansession true",
		"local_clientid l", "local_username u", "local_password p", "round_robin true", "bridge_attempt_unsubscribe true",
		"bridge_receive_maximum 5",
	} {
		if _, notes := convert(line); !strings.Contains(notes, strings.Fields(line)[0]+`" is not converted`) {
			t.Errorf("%q is not named: %s", line, notes)
		}
	}
	for _, line := range []string{"bridge_capath /ca", "bridge_bind_address ::1", "bridge_identity i", "bridge_require_ocsp true", "bridge_tls_version tlsv1.3"} {
		_, err := mosquitto.Migrate(mosquitto.Source{Config: readConfig(t, "connection c\naddress a\ntopic t\n"+line), VHost: "/"})
		if !strings.Contains(fmt.Sprint(err), strings.Fields(line)[0]+`" cannot be enforced`) {
			t.Errorf("%q: %v", line, err)
		}
	}
}
