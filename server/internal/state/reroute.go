package state

import (
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A binding made with a restore must continue where the restored messages end. But a message is routed before its batch is appended, long
// before in a transaction, so it could miss both the restore and the binding. Such a batch is refused and routed again.

// errRebound refuses a batch whose messages may lack a queue.
var errRebound = errors.New("bindings were made with a restore")

// Rebind announces that a queue is about to get a binding with a restore. The caller holds the topology lock for writing. Until it unlocks,
// no message of this host is appended after the append in progress.
func (h *Host) Rebind(q *queue.Queue) {
	if h.Topology.rebound == nil {
		h.Topology.rebound = make(map[*queue.Queue]uint64)
	}
	h.Topology.rebound[q] = h.of.rebinds.Add(1)
	h.rebinds.Store(h.Topology.rebound[q])
}

// Begin notes that nothing has been routed for the batch yet. It is only an optimisation, so it never waits for the lock.
func (b *Batch) Begin(h *Host) {
	if h.rebinds.Load() != b.rebinds && h.Topology.TryRLock() {
		b.rebinds = h.rebinds.Load()
		h.Topology.RUnlock()
	}
}

// reroute adds the queues that were bound with a restore since the batch was last committed.
func (b *Batch) reroute(h *Host) {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	since := b.rebinds
	b.rebinds = h.rebinds.Load()
	var inquiry Inquiry
	var finder RouteFinder
	added := false
	for i := range b.publishes {
		if b.inBranchStep(i) { // it keeps the queues for which it was held, whichever batch commits it
			continue
		}
		p := &b.publishes[i]
		m, err := message.AsRouted(b.Record(i))
		if err != nil || len(m.RoutedFrom()) == 0 { // the default exchange has no bindings
			continue
		}
		for _, q := range finder.Queues(h.Topology.Router, inquiry.About(&m)) {
			if h.Topology.rebound[q] > since && !slices.Contains(p.queues, q) && !b.isDuplicateIn(i, q) && !(b.refused && b.refuses(q)) && !m.InCircle(q.Name) {
				p.queues, added = append(slices.Clip(p.queues), q), true
			}
		}
	}
	if added {
		b.rewrite(h, b.Count())
		b.Durable, b.Rerouted = true, true
	}
}

// rewrite rebuilds the first n records in the same order, with each message's current queues, and drops the others.
func (b *Batch) rewrite(h *Host, n int) {
	old := b.Batch
	b.streamed = nil
	b.Batch = segment.Batch{Durable: old.Durable, Vital: old.Vital}
	b.Reserve(old.Len())
	route := &Route{}
	for i := range n {
		r := old.Record(i)
		if i >= len(b.publishes) {
			b.Append(r.Kind(), r.Flags(), r.VHost(), r.Time(), r.Payload())
			continue
		}
		if b.branches != nil && b.branches.voiding[i] {
			b.writeVoid(h, r.Time())
			continue
		}
		if b.replaceDuplicate(h, i, r) {
			continue
		}
		m, _ := message.AsRouted(r) // this batch has built the record
		p := &b.publishes[i]
		if !slices.Equal(route.Queues, p.queues) {
			route = h.RouteTo(p.queues...)
		}
		_, retained := slices.BinarySearchFunc(b.states, i, func(c stateChange, place int) int { return c.place - place })
		if retained && len(p.queues) == 1 || m.Flags&segment.FlagDeadLettered != 0 { // a rescue may still have a queue for it
			m.Flags |= r.Flags() & segment.FlagUnroutable
		}
		transient := r.Flags()&(segment.FlagTransient|segment.FlagUnroutable) != 0 && !retained && route.loses(&m)
		p.message.Transient = QueueMessage(&m, b.write(h, &m, route, transient), transient).Transient
	}
}
