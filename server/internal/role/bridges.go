package role

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/federation"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

// newBridges returns the supervisor of the term's shovels and federation links.
func (t *term) newBridges(cfg *Settings) *bridge.Supervisor {
	return bridge.New(bridge.Config{
		Broker: t.broker, Serve: t.serveBridge, Hosts: cfg.BridgeHosts, Logger: t.node.logger,
		Planners: []bridge.Planner{bridge.PlanShovels, federation.Plan},
		Resumers: map[bridge.Kind]bridge.Resumer{bridge.Shovel: bridge.ResumeShovel, bridge.FederatedExchange: federation.Resume},
	})
}

// awaitBridges waits until the new bridges of this group, or of all groups, have prepared their local sources.
func (t *term) awaitBridges(ctx context.Context, inAllGroups bool) {
	t.bridges.AwaitSources(ctx)
	if inAllGroups && t.cluster != nil {
		t.cluster.awaitBridgesBesides(ctx, t.group)
	}
}

// awaitBridgesBesides implements clusterHooks.
func (m *member) awaitBridgesBesides(ctx context.Context, own int) {
	var calls sync.WaitGroup
	for group := range m.groups.Count() {
		if group != own {
			calls.Go(func() { _, _ = m.call(ctx, group, &call{AwaitBridges: true}, time.Second) }) // a group without a leader takes no messages
		}
	}
	calls.Wait()
}

// serveBridge serves a bridge's connection to this broker in a new goroutine, or closes it if the term is closing.
func (t *term) serveBridge(conn net.Conn) {
	var at Endpoint
	if inside, ok := conn.(*frontend.Inside); ok && inside.MQTTHost != "" {
		at.Protocol = MQTT
	} else if ok && inside.Remote != nil && t.cluster != nil {
		t.cluster.passBridge(inside)
		return
	}
	if !t.enter(&t.clients) {
		conn.Close()
		return
	}
	go func() {
		defer t.clients.Done()
		t.serve(at, conn)
	}()
}

// passBridge gives a bridge's connection to the leader of another group, in a new goroutine. The bridge's own term does not wait for that
// goroutine, which ends when the bridge hangs up.
func (m *member) passBridge(conn *frontend.Inside) {
	if !m.node.Enter() {
		conn.Close()
		return
	}
	go func() {
		defer m.node.Leave()
		client := relay.Client{Protocol: relay.AMQP, Owner: conn.Remote.Owner, VHost: conn.Remote.Name}
		client.Origin, _ = frontend.Identify(conn, false) // it has no handshake that could fail
		switch t, link := m.offer(conn.Remote.Group, client, conn); {
		case t != nil:
			defer t.clients.Done()
			t.serve(Endpoint{}, conn)
		case link != nil:
			link.Copy(conn)
		default:
			conn.Close()
		}
	}()
}
