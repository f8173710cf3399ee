package server_test

import (
	"crypto/tls"
	"net"
	"net/http"
	"testing"

	"github.com/coder/websocket"

	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

func TestACertificateNamesUserVHostAndClientOfMQTT(t *testing.T) {
	t.Parallel()
	trusted := newAuthority(t, "authority")
	s := rig.Start(t, rig.Options{Config: server.Config{
		TLS: trusted.serverFiles(t, server.VerifyRequire), CertificateName: "common_name",
		MQTT: server.MQTTConfig{TLSListen: "127.0.0.1:0", WebSocketTLSListen: "127.0.0.1:0", CertificateLogin: true, ClientIDFrom: "common_name"},
		Definitions: writeFile(t, "definitions.json", `{
			"users": [{"name": "meter", "password": "unused", "tags": ""}], "vhosts": [{"name": "plant"}],
			"permissions": [{"user": "meter", "vhost": "plant", "configure": ".*", "write": ".*", "read": ".*"}],
			"global_parameters": [{"name": "mqtt_default_vhosts", "value": {"CN=meter": "plant"}}]}`),
	}})
	client := trusted.client(trusted.clientCertificate(t, "meter"))
	_, secure, _ := s.MQTTAddrs()
	for id, want := range map[string]mqtt.ReasonCode{"meter": mqtt.Success, "other": mqtt.ClientIDNotValid} {
		direct, err := tls.Dial("tcp", secure[0].String(), client)
		rig.Must(t, err)
		socket, _, err := websocket.Dial(t.Context(), "wss://"+s.MQTTSecureWebAddrs()[0].String()+"/ws",
			&websocket.DialOptions{Subprotocols: []string{"mqtt"}, HTTPClient: &http.Client{Transport: &http.Transport{TLSClientConfig: client}}})
		rig.Must(t, err)
		for _, conn := range []net.Conn{direct, websocket.NetConn(t.Context(), socket, websocket.MessageBinary)} {
			if ack, err := mqtttest.New(conn, mqtt.V311, rig.Timeout).Handshake(id); err != nil || ack.Code != want {
				t.Errorf("%s over %T: %v, %v; want %v", id, conn, ack.Code, err, want)
			}
			conn.Close()
		}
	}
}
