package server_test

import (
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

func TestUnchangedDefinitionsAreSkipped(t *testing.T) {
	t.Parallel()
	const text = `{"queues": [{"vhost": "/", "name": "q", "durable": false}]}` // a file that is applied creates a transient queue again
	cfg := server.Config{Data: t.TempDir(), HTTPListen: "127.0.0.1:0", Definitions: writeFile(t, "d.json", text), DefinitionsSkipIfUnchanged: true}
	wantApplied := func(want bool) {
		t.Helper()
		s := rig.Start(t, rig.Options{Config: cfg})
		defer s.Stop()
		rig.Must(t, s.ReloadDefinitions())
		if status, _ := requestAPI(s, "DELETE", "/api/queues/%2F/q", basic("guest", "guest")); (status == http.StatusNoContent) != want {
			t.Errorf("deleting the queue gives %d; want it to exist: %t", status, want)
		}
		if _, body := requestAPI(s, "GET", "/api/definitions", basic("guest", "guest")); strings.Contains(body, "definitions_hash") {
			t.Errorf("the export has the hash: %s", body)
		}
	}
	wantApplied(true)
	wantApplied(false)
	rig.Must(t, os.WriteFile(cfg.Definitions, []byte(text+"\n"), 0o600))
	wantApplied(true)
}

func TestMQTTAndHTTPLimitTheirConnections(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{Config: server.Config{HTTPMaxConnections: 1, MQTT: server.MQTTConfig{MaxConnections: 1}}})
	plain, _, _ := s.MQTTAddrs()
	for address, served := range map[string]func(net.Conn) bool{
		plain[0].String(): func(conn net.Conn) bool {
			ack, err := mqtttest.New(conn, mqtt.V5, rig.Timeout).Handshake(conn.LocalAddr().String())
			return err == nil && ack.Code == mqtt.Success
		},
		s.HTTPAddr().String(): func(conn net.Conn) bool {
			_, err := conn.Write([]byte("GET /health/live HTTP/1.1\r\nHost: a\r\n\r\n"))
			if err == nil {
				_, err = conn.Read(make([]byte, 1))
			}
			return err == nil
		},
	} {
		dial := func() net.Conn {
			conn, err := net.Dial("tcp", address)
			rig.Must(t, err)
			t.Cleanup(func() { conn.Close() })
			return conn
		}
		first := dial()
		if !served(first) || served(dial()) {
			t.Errorf("%s does not serve exactly one client", address)
		}
		first.Close()
		brokertest.EventuallyWithin(t, rig.Timeout, "room for a client", func() bool { return served(dial()) })
	}
}
