package role

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/admin/metrics"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// requestWait is how long a request waits for a leader. It outlasts an election.
const requestWait = 2 * time.Second

// openAPI creates the handlers that need no broker, and the server for the requests that other nodes relay.
func (m *member) openAPI(cfg *Settings) {
	n := m.node
	m.leaders = &groupLeaders{member: m, router: admin.NewRouter()}
	m.metrics = metrics.NewNode(metrics.NodeConfig{Cluster: m.groups, Access: m.access, Process: m.process, Version: n.version})
	m.api = admin.NewNodeAPI(admin.NodeConfig{
		Cluster: groupAPI{m.groups, 0}, Access: m.users, LoginWait: cfg.Broker.LoginWait, SessionKeys: m.sessionKeys, Metrics: m.metrics,
		Admitted: n.ports.AdmitRequest, Listeners: n.ports.Listeners, PortFault: n.ports.Fault, Certificates: n.ports.Certificates, Version: n.version, Logger: n.logger,
		PathPrefix: cfg.PathPrefix, Backup: m.sendBackup,
	})
	m.http = n.ports.NewHTTPServer(m.serveRelayedRequest)
	m.http.MaxHeaderBytes *= 2 // the other node has applied the limit, and added to the header
	m.http.IdleTimeout = 2 * relay.IdleTimeout
	m.http.ConnContext = WithConn
}

// users returns the node's copy of the users in any role, or nil while it has none.
func (m *member) users() *access.Control {
	if t, _ := m.serving(0); t != nil && !t.closing() {
		return t.broker.Control()
	}
	return m.access()
}

// extendAPI implements clusterHooks.
func (m *member) extendAPI(group int, api *admin.Config, pages *metrics.Config) {
	api.Cluster, api.Groups, api.Group, api.SessionKeys = groupAPI{m.groups, group}, m.leaders, group, m.sessionKeys
	api.ProcessOf, api.LogToolAt = m.processOf, m.erasableAt
	pages.Cluster, pages.Groups, pages.Group = m.groups, m.groups.Count, group
	pages.WithOthers = func(w http.ResponseWriter, r *http.Request, write func([]*metrics.Handler)) {
		m.withOtherTerms(group, w, r, write)
	}
	api.Monitor.Cold.WatchOtherGroups(func(period time.Duration) store.Filling { return m.fillingBesides(group, period) })
}

// fillingBesides adds up this node's replicas of the other groups, which share its disk.
func (m *member) fillingBesides(own int, period time.Duration) (all store.Filling) {
	for group := range m.groups.Count() {
		if group == own {
			continue
		}
		if t, _ := m.serving(group); t != nil {
			t.use(func() { all.Add(t.broker.Filling(period)) })
		} else if replica := m.groups.Node(group); replica != nil {
			all.Add(replica.Filling(period))
		}
	}
	return all
}

func (m *member) ServeMetrics(w http.ResponseWriter, r *http.Request) {
	if !slices.ContainsFunc(m.terms(), func(t *term) bool { return t.answer(t.metrics, w, r) }) {
		m.metrics.ServeHTTP(w, r)
	}
}

func (m *member) ServeAPI(w http.ResponseWriter, r *http.Request) {
	m.route(w, r, relay.ClientOf(r))
}

// route passes a request to a leader. The node answers requests about itself, and all requests while there is no leader.
func (m *member) route(w http.ResponseWriter, r *http.Request, client relay.Client) {
	r = m.api.WithOwnName(r)
	switch {
	case admin.IsBackup(r): // outside any term, so that it neither ends with one nor delays a hand-over
		m.ownAPI(client).ServeHTTP(w, r)
	case m.api.Answers(r):
		if !slices.ContainsFunc(m.terms(), func(t *term) bool { return t.answerAPI(client, w, r) }) {
			m.ownAPI(client).ServeHTTP(w, r)
		}
	case m.groups.Count() > 1:
		m.routeTo(w, r, client, m.leaders.groupFor(r, m.directory.Control()))
	default:
		m.routeTo(w, r, client, 0)
	}
}

func (m *member) ownAPI(client relay.Client) http.Handler {
	if client.Protocol == relay.Operator {
		return m.api.Operator()
	}
	return m.api
}

// offerRequest offers a request to a group's leader until it is taken, or ctx ends. It calls refused, unless that is nil, each time that
// another node has not taken the request. After an error nothing has been written.
func (m *member) offerRequest(
	ctx context.Context, w http.ResponseWriter, r *http.Request, client relay.Client, group int, refused func(),
) (taken bool, err error) {
	request := relay.Request{Request: r, Client: client, OutlastsLeader: admin.IsTransfer(r)}
	request.Succeeded = func() { m.node.ports.AdmitRequest(r) } // the port undoes this when the request ends
	taken = m.admit(ctx, group, func(t *term) bool { return m.answerInTerm(t, client, w, r) }, func(to relay.Leader) bool {
		if err = m.relay.Forward(w, request, to); !errors.Is(err, relay.ErrRepeatable) {
			return true
		}
		if err = nil; refused != nil {
			refused()
		}
		return false
	})
	return taken, err
}

// routeTo passes a request to the leader of a group, or to any leader for admin.AnyGroup.
func (m *member) routeTo(w http.ResponseWriter, r *http.Request, client relay.Client, group int) {
	ctx, cancel := context.WithTimeout(r.Context(), requestWait)
	defer cancel()
	var taken bool
	var err error
	if group == admin.AnyGroup {
		taken, err = m.offerToAny(ctx, w, r, client)
	} else {
		taken, err = m.offerRequest(ctx, w, r, client, group, nil)
	}
	switch {
	case !taken || errors.Is(err, relay.ErrNotLeading):
		if group != admin.AnyGroup && m.groups.Count() > 1 {
			w.Header().Set(api.MissingHeader, strconv.Itoa(group))
		}
		m.ownAPI(client).ServeHTTP(w, r)
	case err != nil:
		m.node.logger.Debug("relayed request failed", "peer", client.Peer, "error", err)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(map[string]string{ // the client may have gone
			"error": "leader_lost", "reason": "the leader was lost during the request; the request may or may not have taken effect",
		})
	}
}

// answerInTerm calls answerAPI, unless the term knows that the request belongs to another group. The node that has routed it may not have
// learnt of a new virtual host yet.
func (m *member) answerInTerm(t *term, client relay.Client, w http.ResponseWriter, r *http.Request) bool {
	if m.groups.Count() > 1 && !client.Part && !client.Rerouted {
		if group := m.leaders.groupFor(r, t.broker.Control()); group != admin.AnyGroup && group != t.group {
			client.Rerouted = true
			m.routeTo(w, r, client, group)
			return true
		}
	}
	return t.answerAPI(client, w, r)
}

// answerAPI passes a request to the term's management API. A transfer of leadership continues after the request has left the term.
func (t *term) answerAPI(client relay.Client, w http.ResponseWriter, r *http.Request) bool {
	handler := http.Handler(t.api)
	if client.Protocol == relay.Operator {
		handler = t.api.Operator()
	}
	if client.Part {
		r = admin.AsPart(r)
	}
	r, finish := admin.Defer(r)
	answered := t.answer(handler, w, r)
	finish()
	return answered
}

// serveRelayedRequest answers a request from another node, or refuses it if this node does not lead.
func (m *member) serveRelayedRequest(w http.ResponseWriter, r *http.Request) {
	r, client, err := relay.Unwrap(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if _, pattern := m.nodeRequests.Handler(r); client.Protocol == relay.Operator && strings.Contains(pattern, "/cluster/") {
		m.nodeRequests.ServeHTTP(w, r)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestWait)
	defer cancel()
	local := func(t *term) bool { return m.answerInTerm(t, client, w, r) }
	if client.Protocol == relay.Operator && r.URL.Path == definitionsPath {
		local = func(t *term) bool { return t.answer(http.HandlerFunc(t.serveDefinitions), w, r) }
	}
	if !m.admit(ctx, client.Group, local, nil) {
		relay.Refuse(w)
	}
}

// connQueue is a listener for the connections that another listener has accepted.
type connQueue struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newConnQueue() *connQueue {
	return &connQueue{conns: make(chan net.Conn), closed: make(chan struct{})}
}

// add passes a connection to Accept, or closes it if the queue is closed.
func (q *connQueue) add(conn net.Conn) {
	select {
	case q.conns <- nodeConn{conn}:
	case <-q.closed:
		conn.Close()
	}
}

// Accept implements net.Listener.
func (q *connQueue) Accept() (net.Conn, error) {
	select {
	case conn := <-q.conns:
		return conn, nil
	case <-q.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (q *connQueue) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}

// Addr implements net.Listener.
func (q *connQueue) Addr() net.Addr { return &net.TCPAddr{} }

// nodeConn is a connection from another node. It hides its TLS from net/http, because that is not the client's.
type nodeConn struct{ net.Conn }

// NetConn returns the connection below.
func (c nodeConn) NetConn() net.Conn { return c.Conn }
