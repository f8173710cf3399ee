package role

import (
	"cmp"
	"net"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/streams"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
	"github.com/millrace-mq/millrace/server/internal/role/switchboard"
)

// streamProtocol returns the name of the stream protocol's listeners.
func streamProtocol(secure bool) string {
	if secure {
		return "stream/ssl"
	}
	return "stream"
}

// streamAddresses returns where the clients of a sharded host reach this node. Unless that is configured, they use its first listener,
// or for one on all interfaces the host that the other nodes use.
func (m *member) streamAddresses(cfg *streams.Config) map[string]string {
	all, listeners := make(map[string]string), m.node.ports.Listeners()
	for _, secure := range []bool{false, true} {
		i := slices.IndexFunc(listeners, func(l admin.Listener) bool { return l.Protocol == streamProtocol(secure) })
		if i < 0 {
			continue
		}
		host, port := streams.SplitAddress(listeners[i].Address.String())
		for _, p := range m.cfg.Peers {
			if p.Name == m.cfg.Name && net.ParseIP(host).IsUnspecified() {
				host, _ = streams.SplitAddress(p.HostPort)
			}
		}
		advertisedHost, advertisedPort := cfg.Advertised(secure)
		all[streamProtocol(secure)] = net.JoinHostPort(cmp.Or(advertisedHost, host), cmp.Or(advertisedPort, port))
	}
	return all
}

// streamNodes implements clusterHooks: see [streams.Server.NodesOf].
func (m *member) streamNodes(group int, secure bool) (leader string, others []string, ok bool) {
	leads, _ := m.groups.Leader(group)
	for _, name := range m.groups.Running() {
		addresses, heard := m.groups.AddressesOf(name)
		if address := addresses[streamProtocol(secure)]; name == leads {
			leader, ok = address, heard
		} else if address != "" {
			others = append(others, address)
		}
	}
	return leader, others, ok
}

// serveShards serves a stream client of a sharded virtual host.
func (m *member) serveShards(at Endpoint, arrival *frontend.Arrival, client relay.Client, v *access.VHost) {
	own, _ := m.groups.AddressesOf(m.cfg.Name)
	client.Advertised = own[streamProtocol(client.TLS != nil)] // as in Metadata, because clients compare the two
	at.relayedBy = client.Advertised
	defer m.node.Dismiss(arrival.Conn)
	switchboard.Serve(arrival.Conn, arrival.Input, switchboard.Config{
		VHost: v.Name, Shards: len(v.Shards), First: m.nearestShard(v.Shards), Directory: m.directory.Control().State,
		Opened: func() { m.node.Dismiss(arrival.Conn) },
		Dial: func(shard int) switchboard.Conn {
			switch t, link := m.offer(v.Shards[shard], client, arrival.Conn); {
			case t != nil:
				ours, theirs := switchboard.Pipe()
				go func() {
					defer t.clients.Done()
					t.serve(at, &frontend.Relayed{Conn: theirs, Origin: client.Origin, Progress: client.Progress})
				}()
				return ours
			case link != nil:
				return link.Open()
			}
			return nil
		},
	})
}

// nearestShard returns a shard that this node serves, or else one that has a leader.
func (m *member) nearestShard(groups []int) int {
	if shard := slices.IndexFunc(groups, func(group int) bool { t, _ := m.serving(group); return t != nil }); shard >= 0 {
		return shard
	}
	return max(slices.IndexFunc(groups, func(group int) bool { _, _, ok := m.streamNodes(group, false); return ok }), 0)
}
