package broker

import (
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store/timeline"
)

// Counts are what clients have done since the broker started. They include deleted virtual hosts, so they never fall.
type Counts struct {
	Published
	ByProtocol [queue.Protocols]Published
	Traffic    TrafficCounts
	Queues     queue.ByType
}

func (n *Counts) add(o *Counts) {
	n.Published.Add(o.Published)
	for p := range o.ByProtocol {
		n.ByProtocol[p].Add(o.ByProtocol[p])
	}
	n.Traffic.add(o.Traffic)
	n.Queues.Add(&o.Queues)
}

// Clients counts the open channels that have published, and the consumers, by protocol.
type Clients struct{ Publishers, Consumers [queue.Protocols]int }

// clientCounts adds up the counts of connections.
type clientCounts struct {
	published [queue.Protocols]Published
	traffic   TrafficCounts
}

// add adds a connection's counts. The caller holds the lock of the virtual host's connections.
func (n *clientCounts) add(c *Connection) {
	n.published[c.protocol].Add(c.Published())
	n.traffic.add(c.traffic())
}

// counted lists the virtual hosts that [Broker.Counts] adds up. Its lock is a leaf.
type counted struct {
	sync.Mutex
	hosts []*VHost // replaced, never changed
	past  Counts   // totals of deleted hosts
}

func (c *counted) enter(vh *VHost) {
	c.Lock()
	defer c.Unlock()
	if !slices.Contains(c.hosts, vh) {
		c.hosts = append(slices.Clip(c.hosts), vh)
	}
}

// leave keeps the counts of virtual hosts that are deleted.
func (c *counted) leave(hosts []*state.Host) {
	for _, h := range hosts {
		vh, ok := h.Leader().(*VHost)
		if !ok {
			continue
		}
		last, _ := vh.counts()
		c.Lock()
		if i := slices.Index(c.hosts, vh); i >= 0 {
			c.hosts = slices.Delete(slices.Clone(c.hosts), i, i+1)
			c.past.add(&last)
		}
		c.Unlock()
	}
}

// Counts returns what clients have done so far, and how many publishers and consumers there are now.
func (b *Broker) Counts() (n Counts, clients Clients) {
	b.counted.Lock()
	hosts, n := b.counted.hosts, b.counted.past
	b.counted.Unlock()
	for _, vh := range hosts {
		one, here := vh.counts()
		n.add(&one)
		for p := range queue.Protocols {
			clients.Publishers[p] += here.Publishers[p]
			clients.Consumers[p] += here.Consumers[p]
		}
	}
	return n, clients
}

func (vh *VHost) counts() (n Counts, clients Clients) {
	counts, publishers := vh.clientCounts()
	n.ByProtocol, n.Traffic, clients.Publishers = counts.published, counts.traffic, publishers
	for _, p := range counts.published {
		n.Published.Add(p)
	}
	vh.LockQueues()
	n.Queues, clients.Consumers = vh.Queues.Agenda.Totals(), vh.Queues.Agenda.Consumers()
	vh.UnlockQuiet()
	return n, clients
}

// clientCounts covers open and closed connections.
func (vh *VHost) clientCounts() (n clientCounts, publishers [queue.Protocols]int) {
	vh.connections.Lock()
	defer vh.connections.Unlock()
	n = vh.connections.past
	for c := range vh.connections.open {
		n.add(c)
		publishers[c.protocol] += c.publishing.Load().openPublishers()
	}
	return n, publishers
}

// Timeline returns the recorder of depths and rates.
func (b *Broker) Timeline() *timeline.Recorder { return b.store.Timeline }

// publishesOf implements timeline.Config.Publishes.
func publishesOf(h *state.Host) timeline.Events {
	p := h.Leader().(*VHost).Published()
	return timeline.Events{
		timeline.Published: int64(p.Messages), timeline.Confirmed: int64(p.Confirmed),
		timeline.Returned: int64(p.Returned), timeline.Dropped: int64(p.Dropped),
	}
}
