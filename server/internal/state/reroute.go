package state

import (
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A binding that is made with a restore takes up where the restored messages end. But a message is routed some time before its batch
// comes to the log, in a transaction long before. So it could miss both. Such a batch is refused, and routed once more.

// errRebound refuses a batch whose messages may lack a queue.
var errRebound = errors.New("bindings were made with a restore")

// Rebind says that a queue is about to get a binding with a restore. The caller holds the topology lock for writing. Until it lets go
// of that, no message of the host comes to the log behind the append that is under way.
func (h *Host) Rebind(q *queue.Queue) {
	if h.Topology.rebound == nil {
		h.Topology.rebound = make(map[*queue.Queue]uint64)
	}
	h.Topology.rebound[q] = h.rebinds.Add(1)
}

// Begin says that nothing has been routed for the batch yet. It only saves work, so it waits for no lock.
func (b *Batch) Begin(h *Host) {
	if h.rebinds.Load() != b.rebinds && h.Topology.TryRLock() {
		b.rebinds = h.rebinds.Load()
		h.Topology.RUnlock()
	}
}

// reroute adds to the messages those queues that have been bound with a restore since the batch was last committed.
func (b *Batch) reroute(h *Host) {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	since := b.rebinds
	b.rebinds = h.rebinds.Load()
	var inquiry Inquiry
	var scratch router.Scratch[*queue.Queue]
	var now []*queue.Queue
	added := false
	for i := range b.publishes {
		p := &b.publishes[i]
		m, err := message.Stored(b.Record(i))
		if err != nil || len(m.Keys.Exchange()) == 0 { // the default exchange has no bindings
			continue
		}
		now, _, _ = h.Topology.Router.Route(now[:0], inquiry.About(&m), &scratch) // what fails reaches nobody
		for _, q := range now {
			if h.Topology.rebound[q] > since && !slices.Contains(p.queues, q) && !(b.refused && q.Rejects()) {
				p.queues, added = append(slices.Clip(p.queues), q), true
			}
		}
	}
	if added {
		b.rewrite(h)
	}
}

// rewrite makes the records anew, at the same places, with the queues that the messages have now.
func (b *Batch) rewrite(h *Host) {
	old := b.Batch
	b.Batch, b.Rerouted = segment.Batch{Durable: true, Vital: old.Vital}, true
	for i := range old.Count() {
		r := old.Record(i)
		m, err := message.Stored(r)
		if err != nil { // it is of another kind
			b.Append(r.Kind(), r.Flags(), r.VHost(), r.Time(), r.Payload())
			continue
		}
		p := &b.publishes[i]
		route := h.RouteTo(p.queues...)
		transient := r.Flags()&(segment.FlagTransient|segment.FlagUnroutable) != 0 && route.loses(&m)
		p.message.Transient = QueueMessage(&m, b.write(h, &m, route, transient), transient).Transient
	}
}
