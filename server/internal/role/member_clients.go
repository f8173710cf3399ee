package role

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

const (
	// clientWait is how long a new connection waits for a leader.
	clientWait = 5 * time.Second
	// identifyTimeout limits the PROXY header and the TLS handshake of a client that no front end serves yet.
	identifyTimeout = 10 * time.Second
	// leaderRetryDelay is the pause before a leader that has not taken a client is tried again. A change of leader ends it.
	leaderRetryDelay = 50 * time.Millisecond
)

// reachLeader offers a client or request to a group's leader until the leader accepts it, and returns false if ctx ends first.
// It calls local while this node serves, and remote while another one leads. If remote is nil, it fails unless this node leads.
func (m *member) reachLeader(ctx context.Context, group int, local func(*term) bool, remote func(relay.Leader) bool) bool {
	current := func() (string, <-chan struct{}) { return m.groups.Leader(group) }
	for ctx.Err() == nil {
		t, termChanged := m.serving(group)
		if t != nil && local(t) {
			return true
		}
		name, leaderChanged := current()
		var retry <-chan time.Time
		switch {
		case name == m.cfg.Name:
		case remote == nil:
			return false
		case name == "":
		case remote(relay.Leader{Name: name, Group: group, Changed: leaderChanged, Current: current}):
			return true
		default:
			retry = time.After(leaderRetryDelay)
		}
		select {
		case <-termChanged:
		case <-leaderChanged:
		case <-retry:
		case <-ctx.Done():
		case <-m.running.Done():
			return false
		}
	}
	return false
}

// admit is like reachLeader, for a client, which must not be served before this node's definitions are applied.
func (m *member) admit(ctx context.Context, group int, local func(*term) bool, remote func(relay.Leader) bool) bool {
	if t, _ := m.serving(group); t != nil && chans.Closed(m.defined) && local(t) { // a stop ends ctx, but still waits for jobs
		return true
	}
	select {
	case <-m.defined:
		return m.reachLeader(ctx, group, local, remote)
	case <-ctx.Done():
	case <-m.running.Done():
	}
	return false
}

func (m *member) Serve(at Endpoint, conn net.Conn) {
	if m.groups.Count() > 1 {
		m.serveInGroup(at, conn)
		return
	}
	switch t, link := m.place(at, conn); {
	case t != nil:
		defer t.clients.Done()
		t.serve(at, conn)
	case link != nil:
		m.node.Dismiss(conn) // the leader's lobby counts it until it has logged in
		link.Copy(conn)
	default:
		m.node.reject(conn)
	}
}

// place finds the broker for a new client: a term of this node, whose clients it has then entered, or a link to the leader. It returns
// neither if the client must be rejected.
func (m *member) place(at Endpoint, conn net.Conn) (own *term, link *relay.Link) {
	if t, _ := m.serving(0); t != nil && chans.Closed(m.defined) && t.enter(&t.clients) { // its front end does the handshakes
		return t, nil
	}
	origin, ok := m.identify(conn)
	if !ok {
		return nil, nil
	}
	return m.offer(0, m.newClient(at, origin), conn)
}

// newClient describes a client of a port to the leader.
func (m *member) newClient(at Endpoint, origin frontend.Origin) relay.Client {
	client := relay.Client{Origin: origin, Protocol: cmp.Or(at.Protocol, relay.AMQP), AskedForCertificate: at.Security == access.ListenerTLSClients}
	if at.Protocol == Stream {
		client.Advertised = m.node.settings.Load().Streams.Address(&origin.Identity)
	}
	return client
}

// offer is like place, for a client whose origin and group are known.
func (m *member) offer(group int, client relay.Client, conn net.Conn) (own *term, link *relay.Link) {
	ctx, cancel := context.WithTimeout(m.running, clientWait)
	defer cancel()
	m.node.lobby.OnDisplace(conn, cancel)
	var err error
	placed := m.admit(ctx, group, enterClients(&own), func(to relay.Leader) bool {
		link, err = m.relay.Connect(ctx, to, client)
		return err == nil
	})
	if !placed && ctx.Err() == context.DeadlineExceeded {
		m.warnNoLeader(client.Peer, err)
	}
	return own, link
}

// enterClients returns a function for reachLeader that enters a term's clients, and then stores the term.
func enterClients(entered **term) func(*term) bool {
	return func(t *term) bool {
		if !t.enter(&t.clients) {
			return false
		}
		*entered = t
		return true
	}
}

// identify completes a client's PROXY and TLS handshakes. It logs a failure.
func (m *member) identify(conn net.Conn) (origin frontend.Origin, ok bool) {
	abort := frontend.NewStream(conn).Abort
	defer context.AfterFunc(m.running, abort)()
	defer time.AfterFunc(identifyTimeout, abort).Stop()
	origin, err := frontend.Identify(conn, m.node.ports.ProxiesListed)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		m.node.logger.Info("connection lost", "peer", origin.Peer, "error", err)
	}
	return origin, err == nil
}

// noLeaderWarnEvery is the least time between two warnings about clients that have found no leader.
const noLeaderWarnEvery = 10 * time.Second

// warnNoLeader logs that a client found no leader in time. cause is the last error of the relay, or nil.
func (m *member) warnNoLeader(peer string, cause error) {
	m.mu.Lock()
	warn := time.Since(m.mu.warned) > noLeaderWarnEvery
	if warn {
		m.mu.warned = time.Now()
	}
	m.mu.Unlock()
	if !warn {
		return
	}
	attrs := []any{"peer", peer, "waited", clientWait}
	if cause != nil {
		attrs = append(attrs, "error", cause)
	}
	m.node.logger.Warn("closing new connections: no leader is available; see 'millrace cluster status'", attrs...)
}

// serveRelayed serves a client of another node, or closes the connection if this node does not lead.
func (m *member) serveRelayed(from string, conn net.Conn) {
	t, client := m.placeRelayed(from, conn)
	if t == nil {
		m.node.reject(conn)
		return
	}
	defer t.clients.Done()
	at := Endpoint{Protocol: client.Protocol, relayedBy: client.Advertised}
	if client.AskedForCertificate {
		at.Security = access.ListenerTLSClients
	} else if client.TLS != nil {
		at.Security = access.ListenerTLS
	}
	relayed := &frontend.Relayed{Conn: conn, Origin: client.Origin, Progress: client.Progress}
	_ = relay.Welcome(conn) // the front end notices a broken connection
	if client.Owner != nil {
		login, err := t.broker.Control().OwnerLogin(*client.Owner, client.VHost, time.Now())
		if err != nil {
			m.node.logger.Warn("bridge refused", "node", from, "peer", client.Peer, "error", err)
			m.node.reject(conn)
			return
		}
		relayed.Login = &login
	}
	t.serve(at, relayed)
}

// placeRelayed reads the preamble and waits for this node's broker. Unless it returns nil, it has entered the term's clients.
func (m *member) placeRelayed(from string, conn net.Conn) (t *term, client relay.Client) {
	n := m.node
	ctx, cancel := context.WithTimeout(m.running, clientWait)
	defer cancel()
	n.Admit(conn)
	n.lobby.OnDisplace(conn, cancel)
	conn.SetReadDeadline(time.Now().Add(clientWait))
	client, err := relay.ReadPreamble(conn)
	if err != nil {
		n.logger.Debug("relayed connection refused", "node", from, "error", err)
		return nil, client
	}
	m.admit(ctx, client.Group, enterClients(&t), nil)
	return t, client
}
