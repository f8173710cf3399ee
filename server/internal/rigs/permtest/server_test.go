package permtest

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/stomptest"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/wal"
)

type object = map[string]any

const (
	// root is the administrator who sets up and inspects the tenants. All internal users start with the same password.
	root     = "root"
	password = "open sesame"
	// otherHost is a virtual host that belongs to no tenant.
	otherHost = "other"
	version   = "9.9.9-matrix"
)

// broker is a server with every listener open.
type broker struct {
	addresses map[string]string // by the listener's protocol, as the API names it
	trust     *tls.Config
	client    http.Client
	tokenKey  ed25519.PrivateKey
	serial    atomic.Int64 // makes names unique
	setup     setup
	placed    atomic.Int64 // counts the virtual hosts that have been given a group
}

// setup is what the users connect to.
type setup int

const (
	singleNode setup = iota
	oneGroup
	severalGroups
	sharded // like severalGroups, with two shards for each tenant
	tiered  // like singleNode, with a continuous backup and no history
)

// startBroker starts the setup that the flags ask for.
func startBroker(t *testing.T) *broker {
	t.Helper()
	switch {
	case *onGroups:
		return startBrokerOn(t, severalGroups)
	case *throughRelay:
		return startBrokerOn(t, oneGroup)
	}
	return startBrokerOn(t, singleNode)
}

func startBrokerOn(t *testing.T, on setup) *broker {
	t.Helper()
	authority := brokertest.NewAuthority(t)
	flags := authority.ServerFlags(t)
	flag := func(name string) string { return flags[slices.Index(flags, name)+1] }
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	publicDER, err := x509.MarshalPKIXPublicKey(public)
	check(t, err)

	cfg := server.Config{
		Data: t.TempDir(), Sync: wal.SyncOS, SegmentSize: 4 << 20, RetainBytes: 1 << 30, KeepUnroutable: true, SyncGather: -1,
		First: server.FirstStart{User: root, Password: password, VHost: otherHost}, LoginWait: -1, Version: version,
		TLS:  server.TLSConfig{CertificateFile: flag("--tls-cert"), KeyFile: flag("--tls-key")},
		MQTT: server.MQTTConfig{SysInterval: 5 * time.Millisecond},
		Logins: server.LoginConfig{
			Backends: []string{"internal", "oauth2", "ldap:internal"},
			LDAP:     server.LDAPLogin{URLs: []string{startDirectory(t)}},
			OAuth2:   server.OAuth2Login{Resource: "mq", Keys: []string{authority.Write(t, "token.pem", "PUBLIC KEY", publicDER)}},
		},
	}
	cfg.LogTool = logTool(cfg.Data)
	listenEverywhere(reflect.ValueOf(&cfg).Elem())
	var s *rig.Server
	switch on {
	case singleNode:
		s = rig.Start(t, rig.Options{Config: cfg})
	case tiered:
		cfg.Backup.To, cfg.RetainBytes, cfg.SegmentSize, cfg.CheckpointEvery = t.TempDir(), 0, 256<<10, 50*time.Millisecond
		s = rig.Start(t, rig.Options{Config: cfg})
	case oneGroup:
		_, s, _ = startNodes(t, cfg).Await(t)
	case severalGroups, sharded:
		s = startGroups(t, cfg)
	}

	b := &broker{addresses: map[string]string{"http": s.HTTP}, trust: authority.ClientConfig(t, nil), tokenKey: private, setup: on}
	b.client = http.Client{
		Transport: &http.Transport{TLSClientConfig: b.trust, DisableCompression: true, MaxIdleConnsPerHost: 8},
		Timeout:   2 * brokertest.Timeout,
	}
	t.Cleanup(b.client.CloseIdleConnections)

	var overview struct {
		Listeners []struct {
			Protocol string
			Port     int
		}
	}
	check(t, json.Unmarshal(b.asRoot(t, "GET /api/overview", ""), &overview))
	for _, l := range overview.Listeners {
		b.addresses[l.Protocol] = fmt.Sprint("127.0.0.1:", l.Port)
	}
	if on != singleNode && on != tiered {
		b.useAddressesOf(s.Server)
	}
	return b
}

// listenEverywhere gives every listen address in the settings a free port, so that a new listener opens without a change here.
func listenEverywhere(settings reflect.Value) {
	for i := range settings.NumField() {
		switch field, value := settings.Type().Field(i), settings.Field(i); {
		case !field.IsExported(), field.Name == "Cluster": // its port is not for clients
		case value.Kind() == reflect.Struct:
			listenEverywhere(value)
		case strings.HasSuffix(field.Name, "Listen"):
			value.SetString("127.0.0.1:0")
		}
	}
}

// logTool runs 'millrace log' in this process.
func logTool(data string) logquery.Runner {
	return tools.Reader(data, "test", tools.Offline{OpenContinuous: server.OpenContinuousBackup})
}

// api returns a client for a listener. It has no user.
func (b *broker) api(listener string) apitest.Client {
	scheme, _, _ := strings.Cut(listener, "/")
	return apitest.Client{URL: scheme + "://" + b.addresses[listener], HTTP: b.client}.WithoutRedirects()
}

func (b *broker) rootAPI() apitest.Client { return b.api("http").As(root, password) }

// asRoot sends a request such as "GET /api/overview", which must succeed.
func (b *broker) asRoot(t *testing.T, line, body string) []byte {
	t.Helper()
	method, path, _ := strings.Cut(line, " ")
	return []byte(b.rootAPI().Must(t, method, path, body))
}

// dial connects to a listener for messages. The listener's name says which layers it has.
func (b *broker) dial(t *testing.T, listener string) net.Conn {
	t.Helper()
	address := b.addresses[listener]
	if scheme, protocol, ok := strings.Cut(listener, "/web-"); ok {
		options := &websocket.DialOptions{HTTPClient: &b.client, Subprotocols: []string{protocol}}
		socket, _, err := websocket.Dial(context.Background(), scheme+"://"+address, options)
		check(t, err)
		if protocol == "stomp" {
			return stomptest.OverWebSocket(socket)
		}
		return websocket.NetConn(context.Background(), socket, websocket.MessageBinary)
	}
	conn, err := net.Dial("tcp", address)
	check(t, err)
	if strings.HasSuffix(listener, "/ssl") {
		trust := b.trust.Clone()
		trust.ServerName = "127.0.0.1"
		return tls.Client(conn, trust)
	}
	return conn
}

// sign returns a token with these claims.
func (b *broker) sign(claims []byte) string {
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode(claims)
	return text + "." + encode(ed25519.Sign(b.tokenKey, []byte(text)))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
