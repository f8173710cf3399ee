package protocoltest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

func TestExpressionsWithTheClientIdentifierCountAsClientMemory(t *testing.T) {
	definitions := filepath.Join(t.TempDir(), "definitions.json")
	if err := os.WriteFile(definitions, []byte(`{
		"users": [{"name": "device", "password": "secret", "tags": ""}],
		"vhosts": [{"name": "/"}],
		"parameters": [{"component": "vhost-limits", "vhost": "/", "name": "limits", "value": {"max-client-memory": 500000}}],
		"permissions": [{"user": "device", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
		"topic_permissions": [{"user": "device", "vhost": "/", "exchange": "amq.topic", "read": "",
			"write": "^(`+strings.Repeat("a/{client_id}|", 30)+`b)$"}]
	}`), 0o600); err != nil {
		t.Fatal(err)
	}
	_, address := startMQTT(t, server.Config{Definitions: definitions})
	long := dial(t, address, mqtt.V5)
	long.Send(hello(mqtt.V5, strings.Repeat("d", 200), login("device", "secret")))
	if ack := long.Connack(); ack.Code != mqtt.QuotaExceeded {
		t.Errorf("a long identifier: got %v, want %v", ack.Code, mqtt.QuotaExceeded)
	}
	connectMQTT(t, address, mqtt.V5, "d7", login("device", "secret"))
}
