package protocoltest_test

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

// connectMQTT connects to a server.
func connectMQTT(t *testing.T, address string, v mqtt.Version, id string, options ...func(*mqtt.Connect)) *mqttPeer {
	t.Helper()
	c := dial(t, address, v)
	c.ConnectWith(hello(v, id, options...))
	return c
}

// withDevices starts a server on which the user "plant:device" may use the topics under its client identifier, but no
// queue of the client "boss".
func withDevices(t *testing.T, cfg server.MQTTConfig) (address string) {
	definitions := filepath.Join(t.TempDir(), "definitions.json")
	if err := os.WriteFile(definitions, []byte(`{
		"users": [{"name": "plant:device", "password": "secret", "tags": ""}, {"name": "guest", "password": "guest", "tags": "administrator"}],
		"vhosts": [{"name": "/"}],
		"permissions": [{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"},
			{"user": "plant:device", "vhost": "/", "configure": ".*", "write": ".*", "read": "^(?!.*boss)"}],
		"topic_permissions": [{"user": "plant:device", "vhost": "/", "exchange": "amq.topic", "write": "^d/{client_id}/", "read": ".*"}]
	}`), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg.PlainUserNames = true
	_, address = startMQTT(t, server.Config{Definitions: definitions, MQTT: cfg})
	return address
}

var device = login("plant:device", "secret")

func TestAPatternWithSlashesKeepsDevicesApart(t *testing.T) {
	address := withDevices(t, server.MQTTConfig{})
	for _, test := range []struct {
		id, topic string
		allowed   bool
	}{{"a", "d/a/x", true}, {"a", "d/a.b/x", false}, {"a.b", "d/a.b/x", true}, {"a.b", "d/a/b/x", false}, {"a/b", "d/a/b/x", false}} {
		if code := connectMQTT(t, address, mqtt.V5, test.id, device).Publish(mqtt.Publish{Topic: []byte(test.topic), QoS: 1}); code.Failed() == test.allowed {
			t.Errorf("%+v: %v", test, code)
		}
	}
}

func TestNobodyEndsASessionThatHeMayNotRead(t *testing.T) {
	address := withDevices(t, server.MQTTConfig{})
	boss, other := connectMQTT(t, address, mqtt.V5, "boss", kept), dial(t, address, mqtt.V5)
	boss.subscribe("t:1")
	other.Send(hello(mqtt.V5, "boss", device))
	other.ExpectClose(mqtt.NotAuthorized)
	boss.Publish(mqtt.Publish{Topic: []byte("t"), QoS: 1})
	boss.got(1)
}

func TestWhatIsForbiddenIsDroppedOrEndsTheConnection(t *testing.T) {
	foreign := mqtt.Publish{Topic: []byte("d/other/x"), QoS: 1, ID: 1}
	c := connectMQTT(t, withDevices(t, server.MQTTConfig{Unauthorized: "close"}), mqtt.V5, "a", device)
	c.Send(c.PublishPacket(foreign))
	c.ExpectClose(mqtt.NotAuthorized)

	c = connectMQTT(t, withDevices(t, server.MQTTConfig{Unauthorized: "drop"}), mqtt.V311, "a", device)
	c.subscribe("#:0")
	for foreign.QoS = range uint8(3) {
		c.Publish(foreign)
	}
	c.Publish(mqtt.Publish{Topic: []byte("d/a/x")})
	if got := c.got(1); got != "d/a/x=/0" {
		t.Errorf("got %s", got)
	}
}

func TestConnackTellsTheSettings(t *testing.T) {
	_, address := startMQTT(t, server.Config{MQTT: server.MQTTConfig{ReceiveMaximum: 7, TopicAliases: 3, MaxKeepAlive: 30 * time.Second, ResponsePrefix: "to/"}})
	c := dial(t, address, mqtt.V5)
	c.Send(hello(mqtt.V5, "me", number(mqtt.RequestResponseInfo, 1)))
	got, none := c.Connack().Properties, mqtt.Properties(nil)
	for _, want := range []mqtt.Properties{
		none.AppendNumber(mqtt.ReceiveMaximum, 7), none.AppendNumber(mqtt.TopicAliasMaximum, 3),
		none.AppendNumber(mqtt.ServerKeepAlive, 30), none.AppendText(mqtt.ResponseInfo, []byte("to/me/")),
	} {
		if !bytes.Contains(got, want) {
			t.Errorf("no % X in % X", want, got)
		}
	}
}

func TestRetainedMessagesHaveALimit(t *testing.T) {
	_, address := startMQTT(t, server.Config{MQTT: server.MQTTConfig{MaxRetained: 1}})
	c := connectMQTT(t, address, mqtt.V5, "c")
	for _, step := range []struct {
		topic, payload string
		refused        bool
	}{{"a", "1", false}, {"b", "1", true}, {"a", "2", false}, {"a", "", false}, {"b", "1", false}} {
		if code := c.Publish(mqtt.Publish{Topic: []byte(step.topic), Payload: []byte(step.payload), QoS: 1, Retain: true}); (code == mqtt.QuotaExceeded) != step.refused {
			t.Errorf("%+v: %v", step, code)
		}
	}
}

func TestSysTopicsTellMonitorsOfChanges(t *testing.T) {
	const topic = "$SYS/broker/clients/connected"
	address := withDevices(t, server.MQTTConfig{SysInterval: 20 * time.Millisecond})
	c := connectMQTT(t, address, mqtt.V311, "monitor")
	c.subscribe("#:0", topic+":1")
	got := c.got(1)
	other := connectMQTT(t, address, mqtt.V5, "a", device)
	if got += " " + c.got(1); got != topic+"=1/0r "+topic+"=2/0" {
		t.Errorf("got %s", got)
	}
	other.subscribe("$SYS/#:0")
	other.ExpectSilence(silence)
	c.ExpectSilence(time.Millisecond)
}

func TestRivalsForAnIdentifierAreSlowedDown(t *testing.T) {
	t.Parallel()
	_, address := startMQTT(t, server.Config{})
	for range 10 {
		connectMQTT(t, address, mqtt.V5, "twin")
	}
	began := time.Now()
	connectMQTT(t, address, mqtt.V5, "twin")
	if took := time.Since(began); took < time.Second {
		t.Errorf("the tenth takeover was answered after %v", took)
	}
}

func TestThePortChoosesAVHostAndItsNameNoCode(t *testing.T) {
	definitions := filepath.Join(t.TempDir(), "definitions.json")
	define := func(port, vhost string) {
		if err := os.WriteFile(definitions, fmt.Appendf(nil, `{
			"users": [{"name": "guest", "password": "guest", "tags": ""}],
			"vhosts": [{"name": "open"}, {"name": "no limit here"}, {"name": "not found"}, {"name": "full", "limits": {"max-connections": 0}}],
			"permissions": [{"user": "guest", "vhost": "open", "configure": ".*", "write": ".*", "read": ".*"}],
			"global_parameters": [{"name": "mqtt_port_to_vhost_mapping", "value": {%q: %q}}]
		}`, port, vhost), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	define("1", "open")
	s, address := startMQTT(t, server.Config{Definitions: definitions})
	_, port, _ := net.SplitHostPort(address)
	for vhost, want := range map[string]mqtt.ReasonCode{
		"open": 0, "no limit here": mqtt.NotAuthorized, "not found": mqtt.NotAuthorized, "full": mqtt.QuotaExceeded, "absent": mqtt.BadUserNameOrPassword,
	} {
		define(port, vhost)
		if err := s.ReloadDefinitions(); err != nil {
			t.Fatal(err)
		}
		c := dial(t, address, mqtt.V5)
		c.Send(hello(mqtt.V5, "c", login("guest", "guest")))
		if got := c.Connack().Code; got != want {
			t.Errorf("%s: %v, want %v", vhost, got, want)
		}
	}
}

func TestMosquittoLoginsRefuseWrongPasswordsAndADeletedGatewayUser(t *testing.T) {
	address := withDevices(t, server.MQTTConfig{MosquittoLogins: true, AdmitUnknownUsers: true, SN: server.MQTTSNConfig{User: "sensors"}})
	connectMQTT(t, address, mqtt.V5, "plug", login("placeholder", "wrong"))
	for _, user := range []string{"plant:device", "sensors"} {
		c := dial(t, address, mqtt.V5)
		c.Send(hello(mqtt.V5, "a", login(user, "wrong")))
		c.ExpectClose(mqtt.NotAuthorized)
	}
}
