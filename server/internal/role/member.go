package role

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/admin/metrics"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/cluster/directory"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/cluster/peer"
	"github.com/millrace-mq/millrace/server/internal/cluster/replicas"
	"github.com/millrace-mq/millrace/server/internal/role/reception"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

// member is the role of a server in a cluster. For each raft group that it leads, it serves its own clients and those of the other
// nodes. It relays its other clients to the leaders of their groups.
type member struct {
	// Immutable once opened is closed.
	node      *Node
	cfg       Cluster
	started   time.Time
	network   *peer.Network
	roster    *cluster.Roster
	groups    *replicas.Set
	directory *directory.View
	relay     *relay.Relay
	desk      *reception.Desk  // used only with several groups
	api       *admin.NodeAPI   // answers without a broker
	metrics   *metrics.Handler // likewise
	leaders   *groupLeaders
	requests  *connQueue   // connections on which other nodes relay requests
	http      *http.Server // serves those connections
	// nodeRequests answers the requests of other nodes that need no leader. Their paths begin with /cluster/.
	nodeRequests http.ServeMux

	relayWatch relay.Watch
	unread     relay.Unread

	secrets atomic.Pointer[[][]byte]
	opened  chan struct{} // closed when open has succeeded
	defined chan struct{} // closed when the initial definitions have been applied, or if there are none
	failed  chan struct{} // closed by fail

	running context.Context // ends when close has drained the relayed clients
	stop    context.CancelFunc
	workers sync.WaitGroup
	acksDue atomic.Pointer[time.Time] // when a stop gives up waiting for acks; nil before the stop

	mu struct {
		sync.Mutex
		serving [groupdir.Max]serving
		failure error
		warned  time.Time // time of the last warnNoLeader
	}
}

// followerWriteBuffer returns the size of a follower's write buffer. It is small, because each batch is read once, right after the write.
func (m *member) followerWriteBuffer(memoryLimit int64) int64 {
	const most = 8 << 20
	if m.cfg.Groups <= 1 {
		return most
	}
	return min(broker.WriteBuffer(memoryLimit, m.cfg.Groups), most)
}

func newMember(n *Node, cfg Cluster) *member {
	m := &member{node: n, cfg: cfg, opened: make(chan struct{}), defined: make(chan struct{}), failed: make(chan struct{}), requests: newConnQueue()}
	m.running, m.stop = context.WithCancel(context.Background())
	for i := range m.mu.serving {
		m.mu.serving[i].changed = make(chan struct{})
	}
	return m
}

func (m *member) open(cfg *Settings) error {
	n, peers := m.node, m.cfg.Peers
	m.started = time.Now()
	secrets, err := peer.ReadSecrets(m.cfg.SecretFile)
	if err != nil {
		return err
	}
	m.secrets.Store(&secrets)
	logins, err := cfg.Logins(n.ctx, n.logger)
	if err != nil {
		return err
	}
	if err := m.openNetwork(secrets); err != nil {
		return err
	}
	m.groups, err = m.startGroups(cfg, logins)
	if err != nil {
		return errors.Join(err, m.network.Close())
	}
	if len(peers) < 3 {
		n.logger.Warn("a cluster of fewer than three nodes stops if any node fails; add nodes to --cluster-peers",
			"nodes", len(peers))
	}
	m.relay = relay.New(relay.Config{DialClient: m.dialer(peer.Clients), DialHTTP: m.dialer(peer.HTTP), Logger: n.logger})
	m.openDirectory(cfg, logins)
	m.nodeRequests.HandleFunc("POST "+callPath+"{group}", m.serveCall)
	m.nodeRequests.HandleFunc("POST "+backupPath+"{group}", m.serveBackup)
	m.nodeRequests.HandleFunc("POST "+confirmedPath, m.serveConfirmed)
	m.nodeRequests.HandleFunc("POST "+processPath, m.serveProcess)
	m.nodeRequests.HandleFunc("POST "+erasablePath, m.serveErasable)
	m.nodeRequests.HandleFunc("POST "+linesPath, m.serveLines)
	m.desk = m.newDesk(cfg)
	m.openAPI(cfg)
	close(m.opened)
	m.workers.Go(func() { m.network.Serve(m.servePeer) })
	m.workers.Go(func() { _ = m.http.Serve(m.requests) }) // fails only once it is closed
	m.workers.Go(m.watchNode)
	m.workers.Go(func() { m.relayWatch.Run(m.running, m.otherLeaders, m.relay.Check) })
	m.workers.Go(m.shareDirectory)
	m.workers.Go(m.watchRoster)
	if !n.definitions.atStart {
		close(m.defined)
	} else {
		m.workers.Go(m.defineFirst)
	}
	return nil
}

// startGroups starts this node's replicas of the raft groups.
func (m *member) startGroups(cfg *Settings, logins []access.Step) (*replicas.Set, error) {
	n, b := m.node, &cfg.Broker
	replica := cluster.Config{
		Name: m.cfg.Name, Peers: m.roster, Dial: m.dialer(peer.Raft), ElectionTimeout: m.cfg.ElectionTimeout,
		Follower: follower.Config{
			Data: b.Data, SegmentSize: b.SegmentSize, CheckpointEvery: b.CheckpointEvery,
			Disk: b.Disk, Direct: b.Direct, WriteBuffer: m.followerWriteBuffer(cfg.MemoryLimit),
			LoopbackUsers: b.LoopbackUsers, Logins: logins, Logger: n.logger,
			ConsumerTimeout: b.ConsumerTimeout, EveryReturnFails: b.EveryReturnFails,
		},
		RelayFaults: m.relayWatch.Faults,
		DiskFree:    func() uint64 { return n.settings.Load().Broker.Alarms.DiskFree },
		Version:     n.version, Settings: func() map[string]string { return n.settings.Load().Shared() }, Logger: n.logger,
	}
	replica.HandoverWait = m.cfg.HandoverWait
	return replicas.Start(replicas.Config{
		Node: replica, Groups: m.cfg.Groups, RebalanceAfter: m.cfg.RebalanceAfter, Addresses: m.streamAddresses(&cfg.Streams), Lead: m.lead,
	})
}

func (m *member) dialer(service peer.Service) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, name string) (net.Conn, error) { return m.network.Dial(ctx, name, service) }
}

// servePeer takes a connection from another node.
func (m *member) servePeer(from string, service peer.Service, conn net.Conn) {
	if !service.HasDescriptor(m.node.ports.ReserveUsed) {
		m.node.reject(conn)
		return
	}
	switch service {
	case peer.Raft:
		m.groups.Serve(from, conn)
	case peer.Clients:
		m.serveShared(from, conn)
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

// fail marks the node as failed. Only the first call counts.
func (m *member) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !chans.Closed(m.failed) {
		m.mu.failure = err
		close(m.failed)
	}
}

func (m *member) Failed() <-chan struct{} { return m.failed }

// Recovery has nothing to report, because a member recovers in the background.
func (m *member) Recovery() broker.Recovery { return broker.Recovery{} }

func (m *member) Operator() control.Operator { return memberOperator{m} }

func (m *member) reconfigure(cfg *Settings) {
	for _, t := range m.terms() {
		t.reconfigure(cfg)
	}
}

func (m *member) WhyNotReady() string {
	switch status := m.groups.Status(); {
	case chans.Closed(m.failed):
		return "the node has failed"
	case !status.Ready:
		return m.publicCause(&status) + "; 'millrace cluster status' says why"
	case !chans.Closed(m.defined):
		return "applying the definitions"
	}
	return ""
}

// publicCause says why the node is not ready. Probes need no login, so it names no node and no address.
func (m *member) publicCause(status *api.ClusterStatus) string {
	switch {
	case api.WhyStalled(status.Members) != "":
		return "the leader cannot commit"
	case len(m.relayWatch.Faults()) > 0:
		return "clients cannot be relayed to the leader"
	}
	return "waiting for the cluster"
}

// leads reports whether the term is still running. It ignores the lease, which a short pause of the followers interrupts: a load balancer
// would drop clients that the leader is about to serve again. Without a majority, the term ends within seconds.
func (t *term) leads() bool { return !chans.Closed(t.broker.TermDone()) }

// commits reports whether a term leads, and is not stalled.
func (m *member) commits(t *term) bool {
	node := m.groups.Node(t.group)
	return t.leads() && node != nil && api.WhyStalled(node.Status().Members) == ""
}

func (m *member) WhyNotLeader() string {
	if !slices.ContainsFunc(m.terms(), (*term).leads) {
		return "not the leader"
	}
	if !slices.ContainsFunc(m.terms(), m.commits) {
		return "the leader cannot commit"
	}
	return ""
}

func (m *member) WhyNotStop() string {
	if !chans.Closed(m.opened) || !m.groups.Status().MayStop {
		return "the other nodes are not known to be a majority that has caught up"
	}
	return ""
}

// EndRequests does nothing, because a member's requests end with the term that answers them.
func (m *member) EndRequests() {}

// close hands leadership over if this node leads, and closes the data folder and all connections.
func (m *member) close() error {
	m.groups.AnnounceStop()
	m.drainRelayed() // first: the confirms of those clients may need this node's replicas
	m.stop()
	m.desk.Stop()
	err := m.groups.Stop()
	m.relay.Close()
	m.http.Close()
	m.requests.Close()
	m.node.mu.clients.Wait()
	err = errors.Join(err, m.network.Close())
	m.workers.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	return errors.Join(m.mu.failure, err)
}

// sessionKeys returns the secrets from which the key of the console's cookies is derived, so that all nodes accept them.
func (m *member) sessionKeys() [][]byte { return *m.secrets.Load() }

func (m *member) Identity() (string, net.Addr) { return m.cfg.Name, m.network.Addr() }

func (m *member) ReloadSecret() error {
	secrets, err := peer.ReadSecrets(m.cfg.SecretFile)
	if err != nil {
		return err
	}
	if err := m.network.SetSecrets(secrets); err != nil {
		return fmt.Errorf("%s: %w", m.cfg.SecretFile, err)
	}
	m.secrets.Store(&secrets)
	return nil
}

// nodeNames returns the names of the nodes that have joined the cluster, as clients see them.
func (m *member) nodeNames() (names []string) {
	status := m.groups.Status()
	for _, p := range monitor.Peers(&status) {
		if p.Role != api.RoleJoining {
			names = append(names, monitor.NodePrefix+p.Name)
		}
	}
	return names
}
