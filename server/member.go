package server

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/cluster/directory"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/cluster/peer"
	"github.com/millrace-mq/millrace/server/internal/cluster/replicas"
	"github.com/millrace-mq/millrace/server/internal/metrics"
	"github.com/millrace-mq/millrace/server/internal/role/reception"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

// member is the role of a server in a cluster. For each raft group that it leads, it serves its own clients and those of the other
// nodes. It relays its other clients to the leaders of their groups.
type member struct {
	// Immutable once opened is closed.
	server     *Server
	name       string
	version    string
	started    time.Time
	secretFile string
	network    *peer.Network
	groups     *replicas.Set
	directory  *directory.View
	relay      *relay.Relay
	desk       *reception.Desk  // used only with several groups
	api        *admin.NodeAPI   // answers without a broker
	metrics    *metrics.Handler // likewise
	leaders    *groupLeaders
	requests   *connQueue   // connections on which other nodes relay requests
	http       *http.Server // serves those
	// nodeRequests answers the requests of other nodes that need no leader. Their paths begin with /cluster/.
	nodeRequests http.ServeMux

	secrets atomic.Pointer[[][]byte]
	opened  chan struct{} // closed when open has succeeded
	defined chan struct{} // closed when the definitions of the start have been applied, or if there are none
	broken  chan struct{} // closed by fail

	running context.Context // ends when close begins
	stop    context.CancelFunc
	workers sync.WaitGroup

	mu struct {
		sync.Mutex
		serving [groupdir.Max]serving
		failure error
		warned  time.Time // of clients that have found no leader
	}
}

// followerWriteBuffer is small, because a follower reads each batch only once, right after it has written it.
func (c *Config) followerWriteBuffer() int64 {
	const most = 8 << 20
	if c.Cluster.Groups <= 1 {
		return most
	}
	return min(broker.WriteBuffer(int64(min(c.MemoryLimit.InBytes(), math.MaxInt64)), c.Cluster.Groups), most)
}

func newMember(s *Server) *member {
	m := &member{server: s, opened: make(chan struct{}), defined: make(chan struct{}), broken: make(chan struct{}), requests: newConnQueue()}
	m.running, m.stop = context.WithCancel(context.Background())
	for i := range m.mu.serving {
		m.mu.serving[i].changed = make(chan struct{})
	}
	return m
}

func (m *member) open(cfg *Config) error {
	s := m.server
	peers, name, err := cfg.Cluster.parse()
	if err != nil {
		return err
	}
	m.name, m.version, m.started, m.secretFile = name, cfg.Version, time.Now(), cfg.Cluster.SecretFile
	secrets, err := peer.ReadSecrets(m.secretFile)
	if err != nil {
		return err
	}
	m.secrets.Store(&secrets)
	logins, err := cfg.Logins.steps(s.underWay, s.logger)
	if err != nil {
		return err
	}
	if m.network, err = peer.Listen(peer.Config{Name: name, Peers: peers, Secrets: secrets, Listen: cfg.Cluster.Listen, Logger: s.logger}); err != nil {
		return err
	}
	node := cluster.Config{
		Name: name, Peers: namesOf(peers), Dial: m.dialer(peer.Raft), ElectionTimeout: cfg.Cluster.ElectionTimeout, Hub: new(cluster.Hub),
		Follower: follower.Config{
			Data: cfg.Data, SegmentSize: cfg.SegmentSize, CheckpointEvery: cfg.CheckpointEvery,
			Direct: directWrites[cfg.DirectWrites], WriteBuffer: cfg.followerWriteBuffer(),
			LoopbackUsers: cfg.loopbackUsers(), Logins: logins, Logger: s.logger,
		},
		DiskFree: func() uint64 { return uint64(s.config.Load().DiskFreeLimit) },
		Version:  cfg.Version, Settings: func() map[string]string { return s.config.Load().sharedSettings() }, Logger: s.logger,
	}
	m.groups, err = replicas.Start(replicas.Config{Node: node, Groups: cfg.Cluster.Groups, RebalanceAfter: cfg.Cluster.RebalanceAfter, Lead: m.lead})
	if err != nil {
		return errors.Join(err, m.network.Close())
	}
	if len(peers) < 3 {
		s.logger.Warn("a cluster of fewer than three nodes stops if any node fails; add nodes to --cluster-peers",
			"nodes", len(peers))
	}
	m.relay = relay.New(relay.Config{DialClient: m.dialer(peer.Client), DialHTTP: m.dialer(peer.HTTP), Logger: s.logger})
	m.openDirectory(cfg, namesOf(peers), logins)
	m.nodeRequests.HandleFunc("POST "+callPath+"{group}", m.serveCall)
	m.nodeRequests.HandleFunc("POST "+backupPath+"{group}", m.serveBackup)
	m.desk = m.newDesk(cfg)
	m.openAPI(cfg)
	close(m.opened)
	m.workers.Go(func() { m.network.Serve(m.servePeer) })
	m.workers.Go(func() { _ = m.http.Serve(m.requests) }) // fails only once it is closed
	m.workers.Go(m.watchNode)
	m.workers.Go(m.shareDirectory)
	if cfg.Definitions == "" {
		close(m.defined)
	} else {
		m.workers.Go(m.defineFirst)
	}
	return nil
}

func (m *member) dialer(service peer.Service) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, name string) (net.Conn, error) { return m.network.Dial(ctx, name, service) }
}

// servePeer takes a connection from another node.
func (m *member) servePeer(from string, service peer.Service, conn net.Conn) {
	switch service {
	case peer.Raft:
		m.groups.Serve(from, conn)
	case peer.Client:
		m.serveRelayed(from, conn)
	case peer.HTTP:
		m.requests.add(conn)
	default:
		conn.Close()
	}
}

// watchNode reports the failure of the node.
func (m *member) watchNode() {
	select {
	case <-m.groups.Failed():
		m.fail(nil) // Stop returns the cause
	case <-m.running.Done():
	}
}

// fail ends the server. Only the first call counts.
func (m *member) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !isClosed(m.broken) {
		m.mu.failure = err
		close(m.broken)
	}
}

func (m *member) failed() <-chan struct{} { return m.broken }

// recovery has nothing to report, because a member recovers in the background.
func (m *member) recovery() broker.Recovery { return broker.Recovery{} }

func (m *member) operator() control.Operator { return memberOperator{m} }

func (m *member) reconfigure(cfg *Config) {
	for _, t := range m.terms() {
		t.reconfigure(cfg)
	}
}

func (m *member) whyNotReady() string {
	switch {
	case isClosed(m.broken):
		return "the node has failed"
	case !m.groups.Status().Ready:
		return "waiting for the cluster; 'millrace cluster status' says why"
	case !isClosed(m.defined):
		return "applying the definitions"
	}
	return ""
}

func (m *member) whyNotLeader() string {
	if !slices.ContainsFunc(m.terms(), func(t *term) bool { return t.broker.Leads() }) {
		return "not the leader"
	}
	return ""
}

func (m *member) whyNotStop() string {
	if !isClosed(m.opened) || !m.groups.Status().MayStop {
		return "the other nodes are not known to be a majority that has caught up"
	}
	return ""
}

// endRequests does nothing, because a member's requests end with the term that answers them.
func (m *member) endRequests() {}

// close hands leadership over if this node leads, and closes the data folder and all connections.
func (m *member) close() error {
	m.stop()
	m.desk.Stop()
	err := m.groups.Stop()
	m.relay.Close()
	m.http.Close()
	m.requests.Close()
	m.server.mu.clients.Wait()
	err = errors.Join(err, m.network.Close())
	m.workers.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	return errors.Join(m.mu.failure, err)
}

// sessionKeys returns the secrets from which the key of the console's cookies is derived, so that all nodes accept them.
func (m *member) sessionKeys() [][]byte { return *m.secrets.Load() }

// ClusterNode returns the name of this node and the address of its cluster port, or "" and nil for a single node.
func (s *Server) ClusterNode() (name string, address net.Addr) {
	if m, ok := s.role.(*member); ok {
		return m.name, m.network.Addr()
	}
	return "", nil
}

// ReloadClusterSecret reads the cluster's secret file again, for new connections. An error leaves the old secrets in use.
func (s *Server) ReloadClusterSecret() error {
	m, ok := s.role.(*member)
	if !ok {
		return errors.New("the server is not a member of a cluster")
	}
	secrets, err := peer.ReadSecrets(m.secretFile)
	if err != nil {
		return err
	}
	if err := m.network.SetSecrets(secrets); err != nil {
		return fmt.Errorf("%s: %w", m.secretFile, err)
	}
	m.secrets.Store(&secrets)
	return nil
}
