package permtest

import (
	"flag"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
	"github.com/millrace-mq/millrace/wal"
)

var throughRelay = flag.Bool("matrix.relay", false, "play the matrix through a follower of a cluster")

// staysOnItsNode reports whether a row is about one node, or would change the cluster.
func staysOnItsNode(r row) bool {
	names := func(part string) bool { return strings.Contains(r.name, part) }
	return r.effect.conflicts || names("/metrics") || names("/health/") || names("{node}")
}

// Nodes ask each other for their figures and for the users without a login. A follower must not pass a client's request off as its own.
func TestClientsCannotMakeTheRequestsOfNodes(t *testing.T) {
	b := startBrokerOn(t, oneGroup)
	for _, path := range []string{"/cluster/process", "/cluster/directory", "/cluster/definitions", "/cluster/backup/0", "/cluster/backup-view", "/cluster/confirmed"} {
		for _, prefix := range []string{"", "/api", "/api/.."} {
			if response := b.rootAPI().Do(t, "POST", prefix+path, nil); response.StatusCode < 300 {
				t.Errorf("POST %s: %s %.200q", prefix+path, response.Status, response.Text)
			}
		}
	}
}

// startNodes starts the nodes a and b of a cluster.
func startNodes(t *testing.T, cfg server.Config) rig.Cluster {
	t.Helper()
	cfg.Sync, cfg.Cluster.ElectionTimeout, cfg.Logger = wal.SyncDisk, 3*time.Second, slog.New(slog.DiscardHandler)
	nodes := rig.New(t, rig.Options{Nodes: 2, Config: cfg}).Cluster
	for _, n := range nodes {
		n.Config.LogTool = logTool(n.Config.Data)
	}
	return nodes.Start(t)
}

// useAddressesOf directs the clients to a follower, because the API lists the listeners of the leader. The leader's port for HTTPS stays,
// since a server does not report its own.
func (b *broker) useAddressesOf(s *server.Server) {
	plain, secure, web := s.MQTTAddrs()
	for protocol, addresses := range map[string][]net.Addr{
		"amqp": s.Addrs(false), "amqp/ssl": s.Addrs(true), "http/web-amqp": s.WebSocketAddrs(false), "https/web-amqp": s.WebSocketAddrs(true),
		"mqtt": plain, "mqtt/ssl": secure, "http/web-mqtt": web, "https/web-mqtt": s.MQTTSecureWebAddrs(), "http": {s.HTTPAddr()},
		"stream": s.StreamAddrs(false), "stream/ssl": s.StreamAddrs(true), "stomp": s.STOMPAddrs(false), "stomp/ssl": s.STOMPAddrs(true),
		"http/web-stomp": s.STOMPWebSocketAddrs(false), "https/web-stomp": s.STOMPWebSocketAddrs(true),
	} {
		b.addresses[protocol] = addresses[0].String()
	}
}
