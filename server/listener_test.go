package server_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/pires/go-proxyproto"
	"github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

func TestServerListensOnSeveralAddresses(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{Config: server.Config{Listen: "127.0.0.1:0, 127.0.0.1:0"}})
	all := s.Addrs(false)
	if len(all) != 2 || s.Addr() != all[0] || s.TLSAddr() != nil {
		t.Errorf("listens on %v, first %v, with TLS on %v", all, s.Addr(), s.TLSAddr())
	}
	for _, address := range all {
		conn, err := amqp091.Dial("amqp://guest:guest@" + address.String() + "/")
		if err != nil {
			t.Errorf("%v: %v", address, err)
			continue
		}
		conn.Close()
	}
}

// startAllPorts starts a server with all four kinds of AMQP port and the user ann. It returns a TLS configuration with her certificate.
func startAllPorts(t *testing.T, cfg server.Config) (*rig.Server, *tls.Config) {
	t.Helper()
	cfg, client := withAllPorts(t, cfg)
	return rig.Start(t, rig.Options{Config: cfg}), client
}

// withAllPorts returns the configurations for startAllPorts.
func withAllPorts(t *testing.T, cfg server.Config) (server.Config, *tls.Config) {
	t.Helper()
	trusted := newAuthority(t, "authority")
	cfg.TLSListen, cfg.WebSocketListen, cfg.WebSocketTLSListen, cfg.HTTPListen = rig.AnyPort, rig.AnyPort, rig.AnyPort, rig.AnyPort
	cfg.First, cfg.CertificateName = server.FirstStart{User: "ann", Password: "secret"}, "common_name"
	cfg.TLS = trusted.serverFiles(t, server.VerifyPeer)
	return cfg, trusted.client(trusted.clientCertificate(t, "ann"))
}

// transport describes the layers of a client's connection.
type transport struct {
	proxy     byte   // version of the PROXY header; 0 sends none
	source    net.IP // the client address in that header
	tls       *tls.Config
	webSocket bool
}

// dial connects to the AMQP port that matches the transport.
func (via transport) dial(t *testing.T, s *rig.Server) (net.Conn, error) {
	t.Helper()
	address := s.Addrs(via.tls != nil)[0]
	if via.webSocket {
		address = s.WebSocketAddrs(via.tls != nil)[0]
	}
	tcp, err := net.Dial("tcp", address.String())
	rig.Must(t, err)
	t.Cleanup(func() { tcp.Close() })
	conn := tcp
	conn.SetDeadline(time.Now().Add(rig.Timeout))
	if via.proxy != 0 {
		if _, err := proxyproto.HeaderProxyFromAddrs(via.proxy, &net.TCPAddr{IP: via.source, Port: 4711}, address).WriteTo(conn); err != nil {
			return nil, err
		}
	}
	if via.tls != nil {
		conn = tls.Client(conn, via.tls)
	}
	if !via.webSocket {
		return conn, nil
	}
	client := &http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}}
	socket, _, err := websocket.Dial(t.Context(), "ws://"+address.String()+"/any/path", &websocket.DialOptions{HTTPClient: client})
	if err != nil {
		return nil, err
	}
	return websocket.NetConn(t.Context(), socket, websocket.MessageBinary), nil
}

func (via transport) open(t *testing.T, s *rig.Server, login amqp091.Authentication) (*amqp091.Connection, error) {
	t.Helper()
	conn, err := via.dial(t, s)
	if err != nil {
		return nil, err
	}
	return amqp091.Open(conn, amqp091.Config{SASL: []amqp091.Authentication{login}, Vhost: "/", Locale: "en_US"})
}

var (
	annsPassword = &amqp091.PlainAuth{Username: "ann", Password: "secret"}
	remoteClient = net.IPv4(192, 0, 2, 7) // only ever named in PROXY headers
)

// getAsAnn decodes a response of the management API.
func getAsAnn(t *testing.T, s *rig.Server, path string, into any) {
	t.Helper()
	_, body := requestAPI(s, "GET", path, basic("ann", "secret"))
	rig.Must(t, json.Unmarshal([]byte(body), into))
}

func TestAMQPWorksOverEveryTransport(t *testing.T) {
	t.Parallel()
	for name, proxy := range map[string]byte{"direct": 0, "PROXY v1": 1, "PROXY v2": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, client := startAllPorts(t, server.Config{ProxyProtocol: proxy != 0})
			for name, via := range map[string]transport{"tcp": {}, "tls": {tls: client}, "ws": {webSocket: true}, "wss": {tls: client, webSocket: true}} {
				t.Run(name, func(t *testing.T) {
					via.proxy, via.source = proxy, remoteClient
					conn, err := via.open(t, s, annsPassword)
					rig.Must(t, err)
					defer conn.Close()
					rig.Must(t, roundTrip(conn))
					want := "127.0.0.1"
					if proxy != 0 {
						want = remoteClient.String()
					}
					var listed []struct {
						Host string `json:"peer_host"`
					}
					getAsAnn(t, s, "/api/connections", &listed)
					if len(listed) == 0 || listed[0].Host != want {
						t.Errorf("the API lists connections from %v, want %s", listed, want)
					}
				})
			}
		})
	}
}

func TestCertificateLoginWorksOverEveryTLSTransport(t *testing.T) {
	t.Parallel()
	for _, proxy := range []byte{0, 2} {
		s, client := startAllPorts(t, server.Config{ProxyProtocol: proxy != 0})
		for _, webSocket := range []bool{false, true} {
			conn, err := transport{proxy, remoteClient, client, webSocket}.open(t, s, &amqp091.ExternalAuth{})
			if err != nil {
				t.Errorf("PROXY version %d, WebSocket %v: %v", proxy, webSocket, err)
				continue
			}
			conn.Close()
		}
	}
}

func TestProxyPortsRefuseClientsWithoutAHeader(t *testing.T) {
	t.Parallel()
	s, client := startAllPorts(t, server.Config{ProxyProtocol: true})
	for name, via := range map[string]transport{"tcp": {}, "tls": {tls: client}, "ws": {webSocket: true}, "wss": {tls: client, webSocket: true}} {
		if conn, err := via.open(t, s, annsPassword); err == nil {
			conn.Close()
			t.Errorf("%s: the client was admitted", name)
		}
	}
}

func TestAClientBehindAProxyIsNeverLocal(t *testing.T) {
	t.Parallel()
	s, client := startAllPorts(t, server.Config{ProxyProtocol: true, TrustedProxies: []string{"127.0.0.1"}, LoopbackUsers: []string{"ann"}})
	for name, via := range map[string]transport{"tcp": {}, "tls": {tls: client}, "ws": {webSocket: true}, "wss": {tls: client, webSocket: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			via.proxy, via.source = 1, net.IPv4(127, 0, 0, 1)
			if _, err := via.open(t, s, annsPassword); reason(err) != loginRefused {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestShutdownDoesNotWaitForAProxyHeader(t *testing.T) {
	t.Parallel()
	s, client := startAllPorts(t, server.Config{ProxyProtocol: true})
	for _, via := range []transport{{}, {tls: client}} {
		via.dial(t, s) // stays silent
		via.proxy, via.source = 2, remoteClient
		conn, err := via.open(t, s, annsPassword) // once this is served, the silent connection has been accepted
		rig.Must(t, err)
		conn.Close()
	}
	s.Stop()
}

func TestAMQPWebSocketChecksOriginsAndEchoesSubprotocols(t *testing.T) {
	t.Parallel()
	open := rig.Start(t, rig.Options{Config: server.Config{WebSocketListen: rig.AnyPort}})
	restricted := rig.Start(t, rig.Options{Config: server.Config{WebSocketListen: rig.AnyPort, WebSocketOrigins: []string{"https://shop.example", " https://pasted.example:443/"}}})
	for _, c := range []struct {
		server              *rig.Server
		origin, subprotocol string
		status              int
	}{
		{open, "https://other.example", "amqp", http.StatusSwitchingProtocols},
		{open, "", "AMQPWSB10", http.StatusSwitchingProtocols},
		{restricted, "https://shop.example", "binary", http.StatusSwitchingProtocols},
		{restricted, "https://pasted.example", "amqp", http.StatusSwitchingProtocols},
		{restricted, "", "", http.StatusSwitchingProtocols},
		{restricted, "https://other.example", "amqp", http.StatusForbidden},
	} {
		options := &websocket.DialOptions{HTTPClient: apitest.Unpooled, Subprotocols: strings.Fields(c.subprotocol), HTTPHeader: http.Header{"Origin": strings.Fields(c.origin)}}
		socket, response, err := websocket.Dial(t.Context(), "ws://"+c.server.WebSocketAddrs(false)[0].String(), options)
		if response == nil || response.StatusCode != c.status {
			t.Fatalf("origin %q: %v, %v; want status %d", c.origin, response, err, c.status)
		}
		if err == nil {
			if socket.Subprotocol() != c.subprotocol {
				t.Errorf("sub-protocol %q, want %q", socket.Subprotocol(), c.subprotocol)
			}
			socket.CloseNow()
		}
	}
}

func TestMQTTWebSocketAcceptsAnyPath(t *testing.T) {
	t.Parallel()
	_, _, web := rig.Start(t, rig.Options{Config: server.Config{MQTT: server.MQTTConfig{WebSocketListen: rig.AnyPort}}}).MQTTAddrs()
	for _, path := range []string{"", "/", "/mqtt", "/any/path"} {
		socket, _, err := websocket.Dial(t.Context(), "ws://"+web[0].String()+path, &websocket.DialOptions{HTTPClient: apitest.Unpooled, Subprotocols: []string{"mqtt"}})
		if err != nil {
			t.Fatalf("path %q: %v", path, err)
		}
		if !admitsGuest(t, websocket.NetConn(t.Context(), socket, websocket.MessageBinary)) {
			t.Errorf("path %q: refused", path)
		}
	}
}

func TestTheAPINamesEveryListener(t *testing.T) {
	t.Parallel()
	cfg, _ := withAllPorts(t, server.Config{
		HTTPSListen: rig.AnyPort, MetricsListen: rig.AnyPort,
		MQTT: server.MQTTConfig{Listen: rig.AnyPort, TLSListen: rig.AnyPort, WebSocketListen: rig.AnyPort, WebSocketTLSListen: rig.AnyPort},
	})
	s := rig.New(t, rig.Options{Config: cfg})
	s.Config.Stream.Listen, s.Config.STOMP.Listen = "", "" // the API must not name these
	s.Start(t)
	var overview struct{ Listeners []struct{ Protocol string } }
	getAsAnn(t, s, "/api/overview", &overview)
	var got []string
	for _, l := range overview.Listeners {
		got = append(got, l.Protocol)
	}
	want := strings.Fields("amqp amqp/ssl http/web-amqp https/web-amqp mqtt http/web-mqtt mqtt/ssl https/web-mqtt http https http/prometheus")
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAnyTLSPortNeedsAndReloadsCertificates(t *testing.T) {
	t.Parallel()
	files := newAuthority(t, "authority").serverFiles(t, "")
	for name, cfg := range map[string]server.Config{
		"AMQP wss": {WebSocketTLSListen: rig.AnyPort},
		"MQTT TLS": {Listen: rig.AnyPort, MQTT: server.MQTTConfig{TLSListen: rig.AnyPort}},
		"MQTT wss": {Listen: rig.AnyPort, MQTT: server.MQTTConfig{WebSocketTLSListen: rig.AnyPort}},
	} {
		cfg.Data = t.TempDir()
		if err := cfg.Validate(); err == nil || strings.Count(err.Error(), "no certificate file") != 1 {
			t.Errorf("%s without a certificate: %v", name, err)
		}
		cfg.TLS = files
		if err := cfg.Validate(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if err := rig.Start(t, rig.Options{Config: cfg}).ReloadCertificates(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestWebSocketAddressesAreValidated(t *testing.T) {
	t.Parallel()
	err := server.Config{Data: t.TempDir(), WebSocketListen: rig.AnyPort + ",15670"}.Validate()
	if err == nil || !strings.HasPrefix(err.Error(), `address "15670" for AMQP over WebSocket is not host:port`) {
		t.Errorf("got %v", err)
	}
}
