package role

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/cluster/peer"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqpmux"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/frontend/stomp"
	"github.com/millrace-mq/millrace/server/internal/frontend/streams"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

// Settings are the server's validated configuration. They are immutable; a reload replaces them as a whole.
type Settings struct {
	// Broker is the template for each term's broker. It lacks the auth backends and the cluster.
	Broker broker.Config
	// Logins creates the auth backends. Their requests are cancelled when the context ends.
	Logins      func(context.Context, *slog.Logger) ([]access.Step, error)
	MemoryLimit int64 // in bytes; 0 means none

	AMQP         *amqpmux.Config
	MQTT         mqtt.Config
	Streams      streams.Config
	STOMP        stomp.Config
	StallTimeout time.Duration
	BridgeHosts  bridge.Hosts

	PathPrefix       string
	MetricsPerObject bool
	LogTool          logquery.Runner
	Schemas          *bodies.Library
	// Shared returns the settings that should be equal on all nodes of a cluster, by flag name.
	Shared func() map[string]string
}

// Cluster is server.ClusterConfig with its peers parsed. It is immutable; see [Role.SetPeers] for reloads.
type Cluster struct {
	Name                            string // this node's, among Peers
	Peers                           []peer.Address
	SecretFile, Listen              string
	Groups                          int
	ElectionTimeout, RebalanceAfter time.Duration
	HandoverWait                    time.Duration
}

// Ports is what a node needs from the server's open ports.
type Ports struct {
	// Listeners and Certificates are shown by the management API.
	Listeners    func() []admin.Listener
	Certificates func() []monitor.Certificate
	// Fault says which port the server runs without, if any.
	Fault string
	// ProxiesListed is set if only trusted proxies can send a PROXY header.
	ProxiesListed bool
	// AdmitRequest keeps new connections from displacing a request's connection, until ended is called.
	AdmitRequest func(*http.Request) (ended func())
	// NewHTTPServer returns a server with the limits of the API's port.
	NewHTTPServer func(http.HandlerFunc) *http.Server
	// ReserveUsed returns the share of the reserved file descriptors that is in use, from 0 to 1.
	ReserveUsed func() float64
}

// Endpoint describes the port that a client has connected to. The zero value is AMQP without TLS.
type Endpoint struct {
	Protocol relay.Protocol
	Security access.Listener
	// relayedBy is [streams.Port.RelayedBy].
	relayedBy string
}

// The protocols of endpoints, besides AMQP.
const (
	MQTT   = relay.MQTT
	Stream = relay.Stream
	STOMP  = relay.STOMP
)
