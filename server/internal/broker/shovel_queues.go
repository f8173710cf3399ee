package broker

import "github.com/millrace-mq/millrace/server/internal/group"

// KeepsShovelQueues reports whether a shovel from an exchange may have a durable queue. A leader of an earlier version would bind a second
// queue beside it, and messages would be forwarded from both.
func (b *Broker) KeepsShovelQueues() bool { return b.registry.HasLevel(group.LevelConservation) }
