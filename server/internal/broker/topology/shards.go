package topology

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// Each queue of a sharded virtual host belongs in one shard. The other shards refuse it, and name the host that the client must open.
// All errors are *refusal.Error.

// Sharded reports whether the virtual host has shards in other groups too.
func (h *Host) Sharded() bool {
	_, count := h.Shard()
	return count > 1
}

// sharedSuperStream returns a super stream that is spread over the shards, or nil.
func (h *Host) sharedSuperStream(name string) *access.Shared {
	return h.of.Access().Shared(h.Name, access.SuperStream, name)
}

// otherShard refuses a queue that belongs in another shard.
func (h *Host) otherShard(queue string) *refusal.Error {
	own, count := h.Shard()
	if count == 1 {
		return nil
	}
	switch shard, partition := h.of.Access().ShardOf(h.Name, queue); {
	case shard == own:
		return nil
	case partition:
		return refusal.Errorf(refusal.NotFound, "%s", schema.InOtherShard(queue, schema.ShardName(h.Name, shard)))
	}
	return h.onlyPartitions()
}

func (h *Host) onlyPartitions() *refusal.Error {
	return refusal.Errorf(refusal.NotFound, "this shard has only partitions of super streams; open vhost '%s'", h.Name)
}

// keepPartition refuses to take a partition from a shared super stream.
func (h *Host) keepPartition(queue string) error {
	if _, partition := h.of.Access().ShardOf(h.Name, queue); partition {
		return partOfSuperStream("queue", queue)
	}
	return nil
}

func partOfSuperStream(kind, name string) error {
	return refusal.Errorf(refusal.Precondition,
		"%s '%s' belongs to a sharded super stream; delete that with a stream client, or DELETE /api/stream/super-streams/VHOST/NAME", kind, name)
}

// checkShardBinding refuses a new binding whose messages would have to cross shards.
func (h *Host) checkShardBinding(b *router.Binding) error {
	if own, _ := h.Shard(); own > 0 {
		return h.onlyPartitions()
	}
	if b.DestinationKind == router.ToExchange && h.sharedSuperStream(b.Destination) != nil {
		return refusal.Errorf(refusal.Precondition, "cannot bind to exchange '%s': its partitions are in several shards", b.Destination)
	}
	s := h.sharedSuperStream(b.Source)
	if s != nil && h.checkPartitionKey(s, b.Key) != nil && !slices.Contains(s.Partitions, Partition{Stream: b.Destination, Key: b.Key}) {
		return refusal.Errorf(refusal.Precondition, "cannot bind key '%s' of exchange '%s': its messages are in another shard", b.Key, b.Source)
	}
	return nil
}

// CheckShardRoute refuses a routing key that leads to another shard, where the message would never arrive. routed says that the message has
// a queue in this shard. No lock may be held.
func (h *Host) CheckShardRoute(exchange, key string, routed bool) error {
	if exchange == "" {
		if h.moveOf(key) != nil {
			return refusal.Errorf(refusal.NotFound, "queue '%s' is moving to another shard", key)
		}
		if why := h.otherShard(key); why != nil {
			return why
		}
	}
	for seen := map[string]bool{"": true}; !seen[exchange]; {
		if s := h.sharedSuperStream(exchange); s != nil {
			return h.checkPartitionKey(s, key)
		}
		if seen[exchange] = true; !routed {
			x, _ := h.ExchangeNamed(exchange)
			exchange = x.Alternate
		}
	}
	if own, _ := h.Shard(); own > 0 && !routed { // the first shard may have a binding
		return h.onlyPartitions()
	}
	return nil
}

func (h *Host) checkPartitionKey(s *access.Shared, key string) error {
	for _, p := range s.Partitions {
		if p.Key != key {
			continue
		}
		if why := h.otherShard(p.Stream); why != nil {
			return why
		}
	}
	return nil
}
