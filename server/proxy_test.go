package server_test

import (
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// admitsGuest sends an anonymous MQTT CONNECT and reports whether it is accepted.
func admitsGuest(t *testing.T, conn net.Conn) bool {
	t.Helper()
	defer conn.Close()
	ack, err := mqtttest.New(conn, mqtt.V311, rig.Timeout).Handshake("")
	if err != nil {
		t.Fatal(err)
	}
	return ack.Code == mqtt.Success
}

func TestOnlyTrustedProxiesMayConnect(t *testing.T) {
	t.Parallel()
	for list, trusted := range map[string]bool{"192.0.2.1, 127.0.0.1": true, "127.0.0.0/8": true, "127.0.0.2,::1,10.0.0.0/8": false} {
		s, client := startAllPorts(t, server.Config{ProxyProtocol: true, TrustedProxies: strings.Split(list, ",")})
		for name, via := range map[string]transport{"tcp": {}, "tls": {tls: client}, "ws": {webSocket: true}, "wss": {tls: client, webSocket: true}} {
			via.proxy, via.source = 2, remoteClient
			conn, err := via.open(t, s, annsPassword)
			if (err == nil) != trusted {
				t.Errorf("%s with proxies %s: %v", name, list, err)
			}
			if err == nil {
				conn.Close()
			}
		}
	}
}

func TestTrustedProxiesAreValidated(t *testing.T) {
	t.Parallel()
	for _, proxy := range []string{"", "proxy.example", "10.0.0.0/33", "10.0.0.1:80"} {
		cfg := valid()
		cfg.TrustedProxies = []string{"10.0.0.1", proxy}
		if err := cfg.Validate(); err == nil || !strings.HasPrefix(err.Error(), `trusted proxy "`+proxy+`" is neither`) {
			t.Errorf("%q: %v", proxy, err)
		}
	}
}

func TestOnlyTrustedPagesAreLocal(t *testing.T) {
	t.Parallel()
	const (
		refused = "refused"
		remote  = "remote"
		local   = "local"
		browser = "Mozilla/5.0"
	)
	for name, test := range map[string]struct {
		list, origin, host, agent, header string
		want                              string
	}{
		"a program":                {want: local},
		"a local page":             {origin: "http://localhost:3000", agent: browser, want: local},
		"a foreign page":           {origin: "https://other.example", agent: browser, want: remote},
		"a sandboxed page":         {origin: "null", agent: browser, want: remote},
		"a rebound page":           {origin: "http://other.example", host: "other.example", agent: browser, want: remote},
		"through a reverse proxy":  {header: "X-Forwarded-For", want: remote},
		"a listed page":            {list: "https://*.shop.example", origin: "https://www.shop.example", agent: browser, want: local},
		"a list of everything":     {list: "*", origin: "https://other.example", agent: browser, want: remote},
		"an unlisted local page":   {list: "shop.example", origin: "http://localhost:3000", agent: browser, want: refused},
		"an unlisted rebound page": {list: "shop.example", origin: "http://other.example", host: "other.example", agent: browser, want: refused},
		"a library, by name":       {list: "shop.example", origin: "https://mq.example", host: "mq.example", want: remote},
		"a library, by loopback":   {list: "shop.example", origin: "http://127.0.0.1:80", host: "127.0.0.1:80", want: local},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, _, web := rig.Start(t, rig.Options{Config: server.Config{MQTT: server.MQTTConfig{WebSocketListen: rig.AnyPort, WebSocketOrigins: strings.Fields(test.list)}}}).MQTTAddrs()
			header := http.Header{"Origin": strings.Fields(test.origin), "User-Agent": {test.agent}}
			if test.header != "" {
				header.Set(test.header, "127.0.0.1")
			}
			socket, response, err := websocket.Dial(t.Context(), "ws://"+web[0].String(),
				&websocket.DialOptions{HTTPClient: apitest.Unpooled, Subprotocols: []string{"mqtt"}, Host: test.host, HTTPHeader: header})
			got := remote
			switch {
			case response != nil && response.StatusCode == http.StatusForbidden:
				got = refused
			case err != nil:
				t.Fatal(err)
			case admitsGuest(t, websocket.NetConn(t.Context(), socket, websocket.MessageBinary)):
				got = local
			}
			if got != test.want {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}
