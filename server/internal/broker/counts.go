package broker

import (
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Counts are what clients have done since the broker started, in virtual hosts that are deleted too: so they never fall.
type Counts struct {
	Published
	Queues queue.ByType
}

func (n *Counts) add(o *Counts) {
	n.Published.Add(o.Published)
	n.Queues.Add(&o.Queues)
}

// counted knows whose counts there are. Its lock is a leaf.
type counted struct {
	sync.Mutex
	hosts []*VHost // replaced, never changed
	past  Counts   // of those that are deleted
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
		last := vh.counts()
		c.Lock()
		if i := slices.Index(c.hosts, vh); i >= 0 {
			c.hosts = slices.Delete(slices.Clone(c.hosts), i, i+1)
			c.past.add(&last)
		}
		c.Unlock()
	}
}

// Counts returns what clients have done so far, and how many channels are open that have published.
func (b *Broker) Counts() (n Counts, publishers int) {
	b.counted.Lock()
	hosts, n := b.counted.hosts, b.counted.past
	b.counted.Unlock()
	for _, vh := range hosts {
		one := vh.counts()
		n.add(&one)
		publishers += vh.publishers()
	}
	return n, publishers
}

func (vh *VHost) counts() (n Counts) {
	n.Published = vh.Published()
	vh.Queues.Lock()
	n.Queues = vh.Queues.Agenda.Totals()
	vh.Queues.Unlock()
	return n
}

func (vh *VHost) publishers() (n int) {
	vh.connections.Lock()
	defer vh.connections.Unlock()
	for c := range vh.connections.open {
		n += int(c.publishing.Load().publishers.Load())
	}
	return n
}
