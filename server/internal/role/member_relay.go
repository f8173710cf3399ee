package role

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/internal/cluster/peer"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

// serveShared serves the clients of another node, in all groups that this node leads now or later.
func (m *member) serveShared(from string, conn net.Conn) {
	relay.Host{
		Serve:     func(client net.Conn) { m.serveRelayed(from, client) },
		Unread:    &m.unread,
		AwaitAcks: m.awaitRelayedAcks,
		StopInterrupted: func() {
			for _, t := range m.terms() {
				t.conns.StopInterrupted()
			}
		},
	}.ServeShared(conn)
}

func (m *member) awaitRelayedAcks(ctx context.Context) {
	var waiting sync.WaitGroup
	for _, t := range m.terms() {
		waiting.Go(func() { t.use(func() { t.broker.AwaitRelayedAcks(ctx) }) })
	}
	waiting.Wait()
}

// drainRelayed begins a stop by closing the clients that this node relays. The groups that it leads pause their deliveries meanwhile, so
// that all consumers share one wait for acks.
func (m *member) drainRelayed() {
	wait := m.cfg.HandoverWait
	if wait > 0 {
		m.acksDue.Store(new(time.Now().Add(wait)))
		for _, t := range m.terms() {
			t.broker.PauseDeliveries()
		}
	}
	m.relay.Drain(wait)
}

// hasDescriptorFor reports whether a new connection from another node leaves the reserve of file descriptors to the log and the index.
// Requests may take half of it, because the nodes' own calls are among them. The other services have few connections.
func (m *member) hasDescriptorFor(service peer.Service) bool {
	switch service {
	case peer.Client:
		return m.node.ports.ReserveUsed() == 0
	case peer.HTTP:
		return m.node.ports.ReserveUsed() <= 0.5
	}
	return true
}
