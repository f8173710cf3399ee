package streams

import (
	"cmp"
	"slices"
	"strconv"

	wire "github.com/millrace-mq/millrace/internal/streamwire"
)

// Node is a member of a cluster, as clients reach it. Both fields are empty if it has no port for them.
type Node struct {
	// Address is the configured address, or else a guess.
	Address string
	// Advertised says that an operator has configured its host.
	Advertised bool
}

// metadata names each stream's leader and replicas. Its response has a code for each stream, and none of its own.
func (c *conn) metadata(r *request) error {
	names := r.Texts()
	if err := r.Err(); err != nil {
		return err
	}
	var addresses []string
	var brokers, streams []any
	for _, name := range names {
		nodes, code := c.nodesOf(name)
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

// nodesOf returns the addresses at which a client can use a stream, the leader's first. Every other running node relays, and so counts as a
// replica. Some clients insist on one, and others derive from their number how often to retry behind a load balancer.
func (c *conn) nodesOf(stream string) (addresses []string, code wire.Code) {
	h, directory := c.Client.Host, c.Config.Access()
	shard, partition := directory.ShardOf(h.Name, stream)
	if q := h.QueueNamed(stream); !partition && (q == nil || !q.Stream) {
		return nil, wire.NoStream
	}
	if c.server.NodesOf == nil {
		return []string{c.address}, wire.OK
	}
	secure := c.Facts().TLS != nil
	if v, _ := directory.VHost(h.Name); v.Shards != nil {
		leader, others, ok := c.server.NodesOf(v.Shards[shard], secure)
		if !ok {
			return nil, wire.NotAvailable
		}
		addresses = []string{cmp.Or(leader.Address, c.address)}
		for _, n := range others {
			if n.Address != "" {
				addresses = append(addresses, n.Address)
			}
		}
		return addresses, wire.OK
	}
	_, others, _ := c.server.NodesOf(c.server.Group, secure)
	addresses = []string{c.address}
	for _, n := range others {
		if !n.Advertised { // consumers prefer replicas, so a wrong guess would lock them out
			n.Address = c.address
		}
		addresses = append(addresses, n.Address)
	}
	return addresses, wire.OK
}
