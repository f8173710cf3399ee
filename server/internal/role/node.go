package role

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/cluster/peer"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/offsite/shipper"
	"github.com/millrace-mq/millrace/server/internal/role/rewind"
	"github.com/millrace-mq/millrace/server/internal/space"
	"github.com/millrace-mq/millrace/wal"
)

// Role is what differs between a [single] node and a [member] of a cluster. Only WhyNotStop may be called before [Node.Open] has succeeded.
type Role interface {
	// Serve serves a client of AMQP or MQTT. The caller must have called [Node.Enter].
	Serve(Endpoint, net.Conn)
	// ServeAPI and ServeMetrics answer the requests to their ports, except probes and the console's files.
	ServeAPI(http.ResponseWriter, *http.Request)
	ServeMetrics(http.ResponseWriter, *http.Request)
	// Operator returns the handler of the control socket.
	Operator() control.Operator

	// WhyNotReady, WhyNotLeader and WhyNotStop are the checks of the probes. They return "" for success.
	WhyNotReady() string
	WhyNotLeader() string
	WhyNotStop() string

	// Identity returns the node's name and the address of its cluster port, or "" and nil.
	Identity() (string, net.Addr)
	// ReloadSecret reads the cluster's secret file again. An error leaves the old secrets in use.
	ReloadSecret() error
	// SetPeers replaces the list of peers. An error leaves the old list in use.
	SetPeers([]peer.Address) error
	// Recovery reports what Open recovered from the data folder.
	Recovery() broker.Recovery
	// Failed is closed when the node cannot continue. [Node.Close] then returns the cause.
	Failed() <-chan struct{}
	// EndRequests ends the HTTP requests in progress. It is the first step of a shutdown.
	EndRequests()

	open(*Settings) error
	reconfigure(*Settings)                    // the caller holds the node's lock
	define(next, previous *fileVersion) error // previous may be nil
	close() error
}

// Node is a role together with the state that both roles need. It is safe for concurrent use.
type Node struct {
	// Immutable after Open.
	Role
	data, version string
	logger        *slog.Logger
	ports         Ports
	space         *space.Meter
	definitions   *DefinitionsFile
	backup        *shipper.Target // nil without a continuous backup
	cold          tiering.Target  // without its writer, which belongs to a term
	ctx           context.Context
	cancel        context.CancelFunc

	settings atomic.Pointer[Settings] // replaced under the lock
	lobby    frontend.Lobby

	mu struct {
		sync.Mutex
		closed  bool           // new clients are refused
		clients sync.WaitGroup // the goroutines that serve or relay a connection
	}
}

// NewNode returns a member of a cluster, or a single node if cluster is nil. backup may be nil too. It opens nothing.
func NewNode(cfg *Settings, definitions *DefinitionsFile, cluster *Cluster, backup *shipper.Target, cold tiering.Target) *Node {
	n := &Node{data: cfg.Broker.Data, version: cfg.Broker.Version, logger: cfg.Broker.Logger, definitions: definitions, backup: backup, cold: cold}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.space = space.NewMeter(n.data, wal.Free)
	n.setSettings(cfg)
	n.Role = &single{node: n}
	if cluster != nil {
		n.Role = newMember(n, *cluster)
	}
	return n
}

// setSettings makes cfg the current settings, and has all their users ask the node's one meter for the free space.
func (n *Node) setSettings(cfg *Settings) {
	b := &cfg.Broker
	b.Alarms.Sources.Free, b.Disk.Free, b.Disk.Refused = n.space.Free, n.space.Free, n.space.Refused
	n.settings.Store(cfg)
}

// Open opens the data folder. A member does not wait for its recovery or for a leader.
func (n *Node) Open(ports Ports) error {
	n.ports = ports
	cfg := n.settings.Load()
	if err := rewind.CatchUp(cfg.Broker); err != nil {
		return err
	}
	return n.open(cfg)
}

// Context returns the context for HTTP requests and WebSockets. Close cancels it.
func (n *Node) Context() context.Context { return n.ctx }

// Admit adds a new connection to the lobby, which bounds those that have not logged in. It may wait for room.
func (n *Node) Admit(conn net.Conn) { n.lobby.Admit(conn, n.settings.Load().MemoryLimit, n.logger) }

// Dismiss removes a connection that will not be served from the lobby.
func (n *Node) Dismiss(conn net.Conn) { n.lobby.Dismiss(conn) }

// Start serves a connection in a new goroutine, or closes it if the node is closing.
func (n *Node) Start(at Endpoint, conn net.Conn) {
	if !n.Enter() {
		n.reject(conn)
		return
	}
	go func() {
		defer n.Leave()
		n.Serve(at, conn)
	}()
}

// Enter registers a client that Close waits for, or returns false if the node is closing.
func (n *Node) Enter() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.mu.closed {
		n.mu.clients.Add(1)
	}
	return !n.mu.closed
}

// Leave must follow each successful Enter.
func (n *Node) Leave() { n.mu.clients.Done() }

// reject closes a connection that will not be served.
func (n *Node) reject(conn net.Conn) {
	frontend.NewStream(conn).Abort() // a WebSocket would wait for its client
	conn.Close()
	n.Dismiss(conn)
}

// Reconfigure replaces the settings. Open terms apply the limits, the bridges' hosts and the settings for new connections.
func (n *Node) Reconfigure(cfg *Settings) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.setSettings(cfg)
	n.reconfigure(cfg)
}

// Close notifies the clients, waits for their connections to end, and closes the data folder. A leader hands over first.
func (n *Node) Close() error {
	n.mu.Lock()
	n.mu.closed = true
	n.mu.Unlock()
	defer n.cancel()
	return n.close()
}
