package role

import (
	"context"
	"net"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/role/reception"
)

func (m *member) newDesk(cfg *Settings) *reception.Desk {
	n := m.node
	return reception.New(reception.Config{
		Lobby: &n.lobby, NodeName: monitor.NodePrefix + m.cfg.Name, SyncLevel: cfg.Broker.Sync.String(), ProxiesListed: n.ports.ProxiesListed,
		Identity: m.clusterID, LoginWait: cfg.Broker.LoginWait, Logger: n.logger,
	})
}

// reception returns the settings for the handshake of a new client.
func (c *Settings) reception(at Endpoint) *reception.Settings {
	switch at.Protocol {
	case Stream:
		return &reception.Settings{Listener: at.Security, Streams: &c.Streams}
	case STOMP:
		return &reception.Settings{STOMP: &c.STOMP}
	case MQTT:
		return &reception.Settings{MQTT: new(c.MQTT.WithDefaults())}
	}
	return &reception.Settings{Listener: at.Security, AMQP: c.AMQP}
}

// serveInGroup serves or relays a client of a cluster with several groups.
func (m *member) serveInGroup(at Endpoint, conn net.Conn) {
	arrival := m.receive(at, conn)
	if arrival == nil {
		return
	}
	client := m.newClient(at, arrival.Origin)
	client.Progress = arrival.Progress
	if p, _ := m.directory.Control().State().Locate(arrival.VHost); at.Protocol == Stream && p.Host.Shards != nil {
		m.serveShards(at, arrival, client, &p.Host)
		return
	}
	switch t, link := m.offer(m.groupFor(arrival), client, conn); {
	case t != nil:
		defer t.clients.Done()
		t.serve(at, arrival)
	case link != nil:
		m.node.Dismiss(conn) // the leader's lobby counts it until it has logged in
		link.Prepend(arrival.Input)
		link.Copy(conn)
	default:
		m.node.reject(conn)
	}
}

// receive runs a client's handshake until a broker must take over. If it returns nil, it has closed the connection.
func (m *member) receive(at Endpoint, conn net.Conn) (arrival *frontend.Arrival) {
	n := m.node
	directory := m.awaitDirectory(conn)
	if directory == nil {
		n.reject(conn)
		return nil
	}
	// The handshake gets a goroutine of its own, so that the connection does not keep the large stack.
	done := make(chan struct{})
	go func() {
		defer close(done)
		arrival = m.desk.Receive(directory, n.settings.Load().reception(at), conn)
	}()
	<-done
	return arrival
}

// awaitDirectory returns this node's copy of the directory once it has the initial definitions, or nil if the client has timed out.
func (m *member) awaitDirectory(conn net.Conn) *access.Control {
	if known := m.directory.Control(); known != nil && chans.Closed(m.defined) {
		return known
	}
	if _, ok := m.identify(conn); !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(m.running, clientWait)
	defer cancel()
	m.node.lobby.OnDisplace(conn, cancel)
	select {
	case <-m.defined:
		if m.directory.Await(ctx, access.Revision{}) {
			return m.directory.Control()
		}
	case <-ctx.Done():
	}
	if ctx.Err() == context.DeadlineExceeded {
		m.warnNoLeader(conn.RemoteAddr().String(), nil)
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
