package streams

import (
	"cmp"
	"slices"
	"strconv"

	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// metadata names each stream's leader and replicas. Its response has a code for each stream, and none of its own.
func (c *conn) metadata(r *request) error {
	names := r.Texts()
	if err := r.Err(); err != nil {
		return err
	}
	var addresses []string
	var brokers, streams []any
	members := 1
	if c.server.Members != nil {
		members = max(c.server.Members(), 1)
	}
	refused := c.Client.Rights.MayStay() != nil
	for _, name := range names {
		nodes, code := c.nodesOf(name, members)
		if refused {
			code = wire.AccessRefused
		}
		if code != wire.OK {
			streams = append(streams, name, code, noLeader, 0)
			continue
		}
		var references []any
		for _, address := range nodes {
			if !slices.Contains(addresses, address) {
				host, text := SplitAddress(address)
				port, _ := strconv.ParseUint(text, 10, 16) // the settings are valid
				brokers, addresses = append(brokers, uint16(len(addresses)), host, uint32(port)), append(addresses, address)
			}
			references = append(references, uint16(slices.Index(addresses, address)))
		}
		streams = append(streams, name, code, references[0], len(references)-1, references[1:])
	}
	c.send(wire.Metadata|wire.Response, r.correlation, len(addresses), brokers, len(names), streams)
	r.answered = true
	return nil
}

const noLeader uint16 = 0xffff

// nodesOf returns the addresses at which a client can use a stream, the leader's first. Every other node relays, and so counts as a
// replica. Some clients insist on one, and others derive from their number how often to retry behind a load balancer.
func (c *conn) nodesOf(stream string, members int) (addresses []string, code wire.Code) {
	h, directory := c.Client.Host, c.Config.Access()
	shard, partition := directory.ShardOf(h.Name, stream)
	if q := h.QueueNamed(stream); !partition && (q == nil || !q.Stream) {
		return nil, wire.NoStream
	}
	v, _ := directory.VHost(h.Name)
	if v.Shards == nil {
		// Consumers prefer replicas. Another node's address would gain them only a relay, and lock them out if they cannot reach it.
		return slices.Repeat([]string{c.address}, members), wire.OK
	}
	leader, others, ok := c.server.NodesOf(v.Shards[shard], c.Facts().TLS != nil)
	if !ok {
		return nil, wire.NotAvailable
	}
	return append([]string{cmp.Or(leader, c.address)}, others...), wire.OK
}
