package past

import (
	"cmp"
	"maps"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// restores is what earlier restores have brought: no queue gets a message twice, and none is rescued twice.
type restores struct {
	byQueue map[segment.QueueID]*roaring64.Bitmap
	rescued roaring64.Bitmap
}

func (h History) restores(from segment.LSN) (*restores, error) {
	all := &restores{byQueue: make(map[segment.QueueID]*roaring64.Bitmap)}
	var cause state.Cause // of the batch
	return all, h.walk(from, h.Log.Last(), func(r segment.Record, _ []segment.QueueID) error {
		switch r.Kind() {
		case segment.KindTopology:
			return h.changes(r, func(c *state.Change) {
				if c.Op == schema.RestoreQueue {
					cause = c.Restore.Cause
				}
			}, string(schema.RestoreQueue))
		case segment.KindRestore:
			restore, err := r.Restore()
			had := cmp.Or(all.byQueue[restore.Queue], roaring64.New())
			all.byQueue[restore.Queue] = had
			for m := range restore.Messages.All {
				if had.Add(uint64(m.LSN)); cause == state.Rescue {
					all.rescued.Add(uint64(m.LSN))
				}
			}
			return err
		}
		return nil
	})
}

// missed reports whether a queue has never had a message.
func (r *restores) missed(q *queue.Queue, p *published) bool {
	had := r.byQueue[q.ID]
	return !slices.Contains(p.queues, q.ID) && (had == nil || !had.Contains(uint64(p.LSN)))
}

// waits reports whether a message can be rescued.
func (r *restores) waits(p *published) bool {
	return p.unroutable && !r.rescued.Contains(uint64(p.LSN))
}

// Missed is a search for the messages that a queue has missed for want of a binding.
type Missed struct {
	state.Messages
	history History
	cause   state.Cause
	router  *router.Router[*queue.Queue] // with that binding alone
	earlier *restores
	next    segment.LSN
}

// Repeatable reports whether the log tells which messages of an exchange a binding would have got. It does not if that depends on the
// other bindings, or if the exchange publishes its messages again.
func Repeatable(x *router.Exchange) bool { return !x.Chooses() && x.History() == 0 }

// Missed begins a search at a record: for all messages that the binding matches, or with the cause Rescue for unroutable ones.
func (h History) Missed(q *queue.Queue, b router.Binding, from segment.LSN, cause state.Cause) (m *Missed, err error) {
	m = &Missed{history: h, cause: cause, next: from, earlier: &restores{}}
	if m.router, err = routerTo(q, b, h.Host.Inventory()); err != nil {
		return nil, err
	}
	switch {
	case cause == state.Rescue:
		m.earlier, err = h.restores(from)
	case q.Restored() != 0:
		m.earlier, err = h.restores(max(from, segment.LSN(q.ID)))
	}
	return m, err
}

// routerTo makes a router with one binding to a queue, and the bindings between exchanges. It has no alternate exchanges: what went
// there depended on the bindings of its time.
func routerTo(q *queue.Queue, b router.Binding, now state.Inventory) (*router.Router[*queue.Queue], error) {
	r := router.New[*queue.Queue]()
	for x := range now.Exchanges() {
		if x.Name == "" || !Repeatable(&x) {
			continue
		}
		x.Arguments, x.Alternate = maps.Clone(x.Arguments), ""
		delete(x.Arguments, "alternate-exchange")
		if _, err := r.Declare(x); err != nil {
			return nil, err
		}
	}
	for other := range now.Bindings() {
		if other.DestinationKind == router.ToExchange {
			_, _ = r.Bind(other) // it fails where an end was left out
		}
	}
	if err := r.AddQueue(q.Name, q); err != nil {
		return nil, err
	}
	_, err := r.Bind(b)
	return r, err
}

// CatchUp searches on to the end of the log, and returns how many records that were.
func (m *Missed) CatchUp() (records int, err error) {
	from, to := m.next, m.history.Log.Barrier()
	m.next = to + 1
	var way way
	return int(m.next - from), m.history.messages(from, to, func(p *published) error {
		if len(p.message.Keys.Exchange()) == 0 || m.cause == state.Rescue && !m.earlier.waits(p) {
			return nil
		}
		if reached := way.of(p, m.router); len(reached) == 0 || !m.earlier.missed(reached[0], p) {
			return nil
		}
		return p.addTo(&m.Messages)
	})
}

// way routes messages of the log again. The zero value is ready.
type way struct {
	inquiry state.Inquiry
	scratch router.Scratch[*queue.Queue]
	queues  []*queue.Queue
}

// of returns the queues that a message reaches, until the next call: none if its exchange is missing.
func (w *way) of(p *published, r *router.Router[*queue.Queue]) []*queue.Queue {
	w.queues, _, _ = r.Route(w.queues[:0], w.inquiry.About(&p.message), &w.scratch)
	return w.queues
}

// Unroutable is the messages that no binding matched and that have not been rescued.
type Unroutable struct {
	ByQueue map[*queue.Queue]*state.Messages // that the present bindings give them to
	Left    int                              // still reach no queue
}

// Unroutable finds those of them whose exchange and routing key are wanted. A stream takes none: its offsets must not change.
func (h History) Unroutable(wanted func(exchange, key []byte) bool) (*Unroutable, error) {
	from := h.complete()
	earlier, err := h.restores(from)
	if err != nil {
		return nil, err
	}
	found, total := &Unroutable{ByQueue: make(map[*queue.Queue]*state.Messages)}, 0
	var way way
	return found, h.messages(from, h.Log.Last(), func(p *published) error {
		if !earlier.waits(p) || !wanted(p.message.Keys.Split()) {
			return nil
		}
		h.Host.Topology.RLock()
		reached := slices.DeleteFunc(way.of(p, h.Host.Topology.Router), func(q *queue.Queue) bool { return q.Stream })
		h.Host.Topology.RUnlock()
		if total += len(reached); len(reached) == 0 || total > MaxMessages { // the next rescue takes the rest
			found.Left++
			return nil
		}
		for _, q := range reached {
			if !earlier.missed(q, p) {
				continue
			}
			if found.ByQueue[q] == nil {
				found.ByQueue[q] = new(state.Messages)
			}
			found.ByQueue[q].Add(p.Restored)
		}
		return nil
	})
}
