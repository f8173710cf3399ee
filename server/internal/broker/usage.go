package broker

import (
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Usage says how much of a limit is used.
type Usage struct {
	What        string // in the plural
	Used, Limit int64  // a Limit of 0 or less is none, or allows nothing
	Advice      string
}

func flagUsage(what string, used, limit int, flag string) Usage {
	return Usage{what, int64(used), int64(limit), "remove those that are not needed, or raise " + flag}
}

// limitUsages returns the usage of the limits that both users and virtual hosts can have.
func limitUsages(of string, open openCounts, queues int, limit func(access.Limit) (int64, bool)) (all []Usage) {
	add := func(what string, used int, name access.Limit) {
		if most, ok := limit(name); ok {
			all = append(all, flagUsage(what+" of "+of, used, int(most), string(name)+" with 'millrace limits set'"))
		}
	}
	add("connections", open.connections, access.MaxConnections)
	add("channels", open.sessions, access.MaxChannels)
	add("queues", queues, access.MaxQueues)
	return all
}

// Usage returns the usage of the limits of the broker and its users.
func (b *Broker) Usage() []Usage {
	queues, exchanges := 0, 0
	for _, h := range b.Hosts() {
		queues, exchanges = queues+int(h.QueueCount.Load()), exchanges+int(h.ExchangeCount.Load())
	}
	connections, channels := b.CountConnected()
	limits, directory := b.limits.Load(), b.Access()
	all := []Usage{
		flagUsage("connections", connections, limits.Connections, "--max-connections"),
		flagUsage("channels", channels, limits.Channels, "--max-channels"),
		flagUsage("queues", queues, limits.Queues, "--max-queues"),
		flagUsage("exchanges", exchanges, limits.Exchanges, "--max-exchanges"),
	}
	for u := range directory.Users() {
		if len(directory.UserLimits(u.Name)) == 0 {
			continue
		}
		limit := func(l access.Limit) (int64, bool) { return directory.UserLimit(u.Name, l) }
		all = append(all, limitUsages("user '"+u.Name+"'", openOf(b, b.connected.users, u.Name), b.state.QueuesOf(u.Name), limit)...)
	}
	return all
}

// HostUsage returns the usage of a virtual host's limits, apart from its memory.
func HostUsage(h *state.Host) []Usage {
	vh, ok := h.Leader().(*VHost)
	if !ok {
		return nil
	}
	b, directory := vh.broker, vh.broker.Access()
	limit := func(l access.Limit) (int64, bool) { return directory.VHostLimit(h.Name, l) }
	all := limitUsages("the virtual host", openOf(b, b.connected.inVHost, vh), int(h.QueueCount.Load()), limit)
	if most, ok := limit(access.MaxStoredBytes); ok {
		all = append(all, Usage{"bytes of stored messages", vh.storedBytes(), most, "consume or purge backlogs, or raise max-stored-bytes with 'millrace limits set'"})
	}
	all = append(all, Usage{
		"open transactions", int64(h.Branches.Open()), int64(b.branchLimits.Open), "decide some with 'millrace transaction', or raise --max-transactions",
	})
	if shard, _ := h.Shard(); shard > 0 {
		return all
	}
	var bridges, partitions int64
	for range directory.SortedParameters(h.Name) {
		bridges++
	}
	shared := directory.AllShared(h.Name)
	for _, s := range shared {
		partitions += int64(len(s.Partitions))
	}
	const advice = "delete those that are not needed, or use a further virtual host"
	return append(all,
		Usage{"shovels, upstreams and upstream sets", bridges, access.MaxVHostParameters, advice},
		Usage{"super streams and policies", int64(len(shared)), access.MaxShared, advice},
		Usage{"partitions", partitions, access.MaxSharedPartitions, advice})
}

func openOf[K comparable](b *Broker, counts map[K]*openCounts, key K) openCounts {
	b.connected.Lock()
	defer b.connected.Unlock()
	if open := counts[key]; open != nil {
		return *open
	}
	return openCounts{}
}
