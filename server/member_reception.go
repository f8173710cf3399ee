package server

import (
	"context"
	"net"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/monitor"
	"github.com/millrace-mq/millrace/server/internal/role/reception"
)

func (m *member) newDesk(cfg *Config) *reception.Desk {
	s := m.server
	return reception.New(reception.Config{
		Lobby: &s.lobby, NodeName: monitor.NodePrefix + m.name, SyncLevel: cfg.Sync.String(), ProxiesListed: s.proxiesListed(),
		LoginWait: cfg.LoginWait, Logger: s.logger,
	})
}

// reception returns the settings for the handshake of a new client.
func (c *Config) reception(of service, kind access.Listener) *reception.Settings {
	if of == serviceMQTT {
		return &reception.Settings{MQTT: new(c.mqtt().WithDefaults())}
	}
	return &reception.Settings{Listener: kind, AMQP: c.amqp()}
}

// serveInGroup serves or relays a client of a cluster with several groups.
func (m *member) serveInGroup(of service, kind access.Listener, conn net.Conn) {
	arrival := m.receive(of, kind, conn)
	if arrival == nil {
		return
	}
	client := newClient(of, kind)
	client.Origin, client.Progress = arrival.Origin, arrival.Progress
	switch t, link := m.offer(m.groupFor(arrival), client, conn); {
	case t != nil:
		defer t.clients.Done()
		t.serve(of, kind, arrival)
	case link != nil:
		m.server.lobby.Dismiss(conn) // the leader's lobby counts it until it has logged in
		link.Prepend(arrival.Input)
		link.Copy(conn)
	default:
		m.server.turnAway(conn)
	}
}

// receive runs a client's handshake until a broker must take over. If it returns nil, it has closed the connection.
func (m *member) receive(of service, kind access.Listener, conn net.Conn) (arrival *frontend.Arrival) {
	s := m.server
	directory := m.awaitDirectory(conn)
	if directory == nil {
		s.turnAway(conn)
		return nil
	}
	// The handshake gets a goroutine of its own, so that the connection does not keep the large stack.
	done := make(chan struct{})
	go func() {
		defer close(done)
		arrival = m.desk.Receive(directory, s.config.Load().reception(of, kind), conn)
	}()
	<-done
	return arrival
}

// awaitDirectory returns this node's copy of the directory once it has the definitions of the start, or nil if the client has waited in vain.
func (m *member) awaitDirectory(conn net.Conn) *access.Control {
	if known := m.directory.Control(); known != nil && isClosed(m.defined) {
		return known
	}
	if _, ok := m.identify(conn); !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(m.running, holdClient)
	defer cancel()
	m.server.lobby.OnDisplace(conn, cancel)
	select {
	case <-m.defined:
		if m.directory.Await(ctx, access.Revision{}) {
			return m.directory.Control()
		}
	case <-ctx.Done():
	}
	if ctx.Err() == context.DeadlineExceeded {
		m.warnUnplaced(conn.RemoteAddr().String(), nil)
	}
	return nil
}

// groupFor returns the group of a client's virtual host. If there is none, any leader can refuse the client, and one on this node is preferred.
func (m *member) groupFor(arrival *frontend.Arrival) int {
	if group, ok := m.directory.GroupOf(arrival.VHost); ok && arrival.Named {
		return group
	}
	if own := m.terms(); len(own) > 0 {
		return own[0].group
	}
	for group := range m.groups.Count() {
		if name, _ := m.groups.Leader(group); name != "" {
			return group
		}
	}
	return 0
}
