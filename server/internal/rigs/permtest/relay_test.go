package permtest

import (
	"flag"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/server"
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
			r := b.request(t, "http", "POST "+prefix+path, "")
			r.SetBasicAuth(root, password)
			if response, answer := b.do(t, r); response.StatusCode < 300 {
				t.Errorf("POST %s: %s %.200q", prefix+path, response.Status, answer)
			}
		}
	}
}

// startNodes starts the nodes a and b of a cluster, and returns them with their probes.
func startNodes(t *testing.T, cfg server.Config) (nodes []*server.Server, probes []*proc.Node) {
	t.Helper()
	cfg.Sync, cfg.Cluster.ElectionTimeout = wal.SyncDisk, 3*time.Second
	cfg.Cluster.Peers = fmt.Sprintf("a=%s,b=%s", brokertest.FreeAddress(t, "127.0.0.1"), brokertest.FreeAddress(t, "127.0.0.1"))
	cfg.Cluster.SecretFile = brokertest.NewSecretFile(t)
	for _, cfg.Cluster.NodeName = range []string{"a", "b"} {
		cfg.Data = t.TempDir()
		cfg.LogTool = logTool(cfg.Data)
		s := serve(t, cfg)
		nodes, probes = append(nodes, s), append(probes, &proc.Node{HTTP: s.HTTPAddr().String()})
	}
	return nodes, probes
}

// startFollower starts a cluster of two nodes, and returns the one that does not lead.
func startFollower(t *testing.T, cfg server.Config) *server.Server {
	t.Helper()
	nodes, probes := startNodes(t, cfg)
	var follower *server.Server
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a ready cluster", func() bool {
		for i := range probes {
			if probes[i].Probe("ready") == nil && probes[1-i].Probe("leader") == nil {
				follower = nodes[i]
			}
		}
		return follower != nil
	})
	return follower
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
