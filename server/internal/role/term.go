package role

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/admin/metrics"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqpmux"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/frontend/stomp"
	"github.com/millrace-mq/millrace/server/internal/frontend/streams"
	"github.com/millrace-mq/millrace/server/internal/offsite/shipper"
)

// term is a broker with its front ends, bridges, API and metrics. A single node has one for its whole life. A member of a cluster
// has a new one each time that it leads a group, and none in between.
type term struct {
	// Immutable once the term is open.
	node    *Node
	cluster clusterHooks // nil on a single node
	group   int          // the raft group; 0 on a single node
	broker  *broker.Broker
	amqp    amqpmux.Mux
	mqtt    *mqtt.Server
	streams streams.Server
	conns   *frontend.Group
	bridges *bridge.Supervisor
	shipper *shipper.Shipper // nil without a continuous backup
	api     *admin.API
	metrics *metrics.Handler

	cancelLogins  context.CancelFunc // ends the calls to login services
	aborted       context.Context    // once it has ended, requests in progress lose their connections
	abortRequests context.CancelFunc

	clients  sync.WaitGroup // connection readers, and the goroutine that waits for requests
	requests sync.WaitGroup // HTTP requests, and other short uses of the broker
	defining sync.Mutex     // held while a definitions file is applied

	mu struct {
		sync.Mutex
		front  *frontend.Config // for new connections
		amqp   *amqpmux.Config  // for new AMQP connections
		closed bool             // new clients and requests are refused
	}
}

// clusterHooks is what a term needs from the member that runs it.
type clusterHooks interface {
	// extendAPI adds the cluster to the management API and the metrics of a group.
	extendAPI(group int, api *admin.Config, pages *metrics.Config)
	nodeNames() []string
	uploading(group int) shipper.Cluster
	passBridge(*frontend.Inside)
	awaitBridgesBesides(ctx context.Context, group int)
	streamNodes(group int, secure bool) (leader string, others []string, ok bool)
}

// openTerm opens the data folder as a broker. prepare runs before the MQTT sessions are loaded.
func (n *Node) openTerm(cfg *Settings, open broker.Config, cluster clusterHooks, prepare func(*term) error) (_ *term, err error) {
	t := &term{node: n, cluster: cluster, conns: &frontend.Group{Lobby: &n.lobby}}
	if open.Groups != nil {
		t.group = open.Groups.Own()
	}
	if cluster != nil {
		t.streams.NodesOf, t.streams.Members = cluster.streamNodes, func() int { return len(cluster.nodeNames()) }
	}
	logins, cancel := context.WithCancel(context.Background())
	t.cancelLogins = cancel
	defer func() {
		if err != nil {
			cancel()
		}
	}()
	if open.Logins, err = cfg.Logins(logins, n.logger); err != nil {
		return nil, err
	}
	open.Cold = n.cold
	if n.backup != nil {
		uploads := shipper.Config{Data: n.data, Group: t.group, Logger: open.Logger}
		if cluster != nil {
			uploads.Cluster = cluster.uploading(t.group)
		}
		t.shipper = n.backup.NewShipper(uploads)
		open.Uploader, open.Cold.Writer = t.shipper, t.shipper
	}
	if t.broker, err = broker.Open(open); err != nil {
		return nil, err
	}
	t.bridges = t.newBridges(cfg)
	if err = prepare(t); err == nil {
		t.mqtt, err = mqtt.New(cfg.MQTT, t.broker)
	}
	if err != nil {
		return nil, errors.Join(err, t.broker.Close())
	}
	t.amqp = amqpmux.New(t.broker)
	t.aborted, t.abortRequests = context.WithCancel(context.Background())
	t.configureClients(cfg)
	t.openAPI(cfg)
	return t, nil
}

// openAPI creates the management API and the metrics.
func (t *term) openAPI(cfg *Settings) {
	n, m := t.node, monitor.New(t.broker)
	m.WatchBridges(t.bridges.Links)
	if t.shipper != nil {
		m.WatchBackup(t.shipper.Status)
	}
	pages := metrics.Config{Broker: t.broker, Monitor: m, Version: n.version, MQTT: t.countMQTT, PerObject: cfg.MetricsPerObject}
	api := admin.Config{
		Broker: t.broker, Monitor: m, MQTT: t.mqtt, Listeners: n.ports.Listeners, PortFault: n.ports.Fault, Certificates: n.ports.Certificates, LogTool: cfg.LogTool, Schemas: cfg.Schemas,
		Version: n.version, Logger: n.logger, Admitted: n.ports.AdmitRequest,
		PathPrefix: cfg.PathPrefix, RestartBridge: t.bridges.Restart, ResumeBridges: t.bridges.EndPause, CheckBridgeHosts: t.bridges.CheckHosts,
		MaxHistoryTime: cfg.Broker.MaxHistoryTime, Backlogs: t.bridges.Backlogs, AwaitBridges: t.awaitBridges,
		MaxMessageSize: func() uint64 { return n.settings.Load().AMQP.AMQP091.MaxMessageSize },
	}
	if t.shipper != nil {
		api.CheckBackup, api.ErasedInBackup = t.shipper.Check, n.backup.Erased
	} else {
		api.ErasedInBackup = t.erasedWithoutBackup
	}
	if t.cluster != nil {
		t.cluster.extendAPI(t.group, &api, &pages)
	} else {
		api.Backup = t.sendBackup
	}
	t.metrics = metrics.New(pages)
	api.Metrics = t.metrics
	t.api = admin.New(api)
}

// logAccessWarnings logs what is unsafe about the users and their permissions.
func (t *term) logAccessWarnings() {
	for _, w := range t.broker.Access().Warnings() {
		t.node.logger.Warn(w.Text, "vhost", w.VHost, "users", w.Users)
	}
}

// configureClients sets the settings for new connections.
func (t *term) configureClients(cfg *Settings) {
	front := frontend.NewConfig(t.broker, t.conns, t.node.logger)
	front.StallTimeout, front.ProxiesListed = cmp.Or(cfg.StallTimeout, front.StallTimeout), t.node.ports.ProxiesListed
	amqp := *cfg.AMQP
	if t.cluster != nil {
		amqp.AMQP1.Nodes.Members = t.cluster.nodeNames
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.front, t.mu.amqp = &front, &amqp
}

// reconfigure applies the settings that can change, unless the term is closing.
func (t *term) reconfigure(cfg *Settings) {
	t.use(func() {
		t.broker.SetLimits(cfg.Broker.Limits, cfg.Broker.Alarms.Memory, cfg.Broker.Alarms.DiskFree)
		t.configureClients(cfg)
		t.bridges.SetHosts(cfg.BridgeHosts)
	})
}

// enter adds a user of the broker to t.clients or t.requests, or returns false if the term is closing. After true, the caller must call Done.
func (t *term) enter(users *sync.WaitGroup) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.mu.closed {
		users.Add(1)
	}
	return !t.mu.closed
}

// use keeps the broker open while it calls f. It returns false, and does not call f, if the term is closing.
func (t *term) use(f func()) bool {
	if !t.enter(&t.requests) {
		return false
	}
	defer t.requests.Done()
	f()
	return true
}

func (t *term) closing() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.closed
}

// serve hands a connection to its front end. The caller must have entered t.clients.
func (t *term) serve(at Endpoint, conn net.Conn) {
	t.mu.Lock()
	front, amqp := t.mu.front, t.mu.amqp
	t.mu.Unlock()
	switch at.Protocol {
	case MQTT:
		t.mqtt.Serve(front, conn)
	case STOMP:
		stomp.Serve(front, &t.node.settings.Load().STOMP, conn)
	case Stream:
		t.streams.Serve(front, &t.node.settings.Load().Streams, streams.Port{Security: at.Security, RelayedBy: at.relayedBy}, conn)
	default:
		t.amqp.Serve(front, amqp, at.Security, conn)
	}
}

// answer passes a request to one of the term's handlers. It returns false, and does nothing, if the term is closing.
func (t *term) answer(handler http.Handler, w http.ResponseWriter, r *http.Request) bool {
	return t.use(func() {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(t.aborted, func() {
			cancel()
			breakConnection(w, r)
		})()
		handler.ServeHTTP(w, r.WithContext(ctx))
	})
}

// refuse rejects new clients and requests, and ends the event streams.
func (t *term) refuse() {
	t.mu.Lock()
	t.mu.closed = true
	t.mu.Unlock()
	t.api.EndStreams()
}

// endRequests waits for the requests in progress, and closes the connections of those that take longer than RequestGrace. Their
// handlers may still be running when it returns; they count among the clients.
func (t *term) endRequests() {
	t.refuse()
	defer time.AfterFunc(RequestGrace, t.abortRequests).Stop()
	t.clients.Go(func() {
		t.requests.Wait()
		t.abortRequests()
	})
	<-t.aborted.Done()
}

// close notifies the clients, waits for their connections and requests to end, and closes the data folder. The caller must have called
// refuse, and stopped the bridges.
func (t *term) close() error {
	t.broker.Stop()
	t.mqtt.Stop()
	t.conns.Stop()
	t.requests.Wait()
	t.clients.Wait()
	t.conns.Wait() // parked MQTT connections are not among the clients
	t.mqtt.Wait()
	t.abortRequests()
	return t.broker.Close()
}

// countMQTT returns the MQTT counts for the metrics.
func (t *term) countMQTT() metrics.MQTT {
	sessions, connected := t.mqtt.Sessions()
	return metrics.MQTT{Connected: connected, Away: sessions - connected, Retained: t.mqtt.Retained(), Takeovers: t.mqtt.Takeovers()}
}

// erasedWithoutBackup implements [admin.Config.ErasedInBackup] for a run without --backup-to.
func (t *term) erasedWithoutBackup(time.Time) (expires time.Time, outOfReach []string) {
	if _, had := t.broker.Access().Parameter(access.BackupTarget); had || groupdir.Has(t.node.data, groupdir.BackupLine) {
		outOfReach = []string{"the continuous backup that this broker has had, which returns the messages until the broker runs with its --backup-to again"}
	}
	return expires, outOfReach
}
