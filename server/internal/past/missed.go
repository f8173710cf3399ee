package past

import (
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Missed is a search for the messages that a queue has missed for want of a binding.
type Missed struct {
	state.Messages
	history History
	cause   state.Cause
	queue   *queue.Queue
	router  *router.Router[*queue.Queue] // with that binding alone
	way     way
	had     *received // nil before the first CatchUp
	next    segment.LSN
}

// Repeatable reports whether the log tells which messages of an exchange a binding would have got. It does not if that depends on the
// other bindings, or if the exchange publishes its messages again.
func Repeatable(x *router.Exchange) bool { return !x.Chooses() && x.History() == 0 }

// Missed begins a search at a record: for all messages that the binding matches, or with the cause Rescue for unroutable ones.
func (h History) Missed(q *queue.Queue, b router.Binding, from segment.LSN, cause state.Cause) (m *Missed, err error) {
	m = &Missed{history: h, cause: cause, queue: q, next: from}
	m.way.delaying = make(map[segment.QueueID]bool)
	delays := make(map[string]bool)
	h.Host.Topology.RLock()
	for key, holding := range h.Host.Topology.Holding {
		if key.Purpose == queue.ForLater {
			m.way.delaying[holding.ID], delays[key.Exchange] = true, true
		}
	}
	h.Host.Topology.RUnlock()
	m.router, err = routerTo(q, b, h.Host.Inventory(), delays)
	return m, err
}

// routerTo makes a router with one binding to a queue, and the bindings between exchanges. It has no alternate exchanges: what went
// there depended on the bindings of its time. delays names the exchanges that may have held messages, be it under a former policy.
func routerTo(q *queue.Queue, b router.Binding, now state.Inventory, delays map[string]bool) (*router.Router[*queue.Queue], error) {
	r := router.New[*queue.Queue]()
	for x := range now.Exchanges() {
		if x.Name == "" || !Repeatable(&x) {
			continue
		}
		x.Arguments, x.Alternate, x.Delays = maps.Clone(x.Arguments), "", delays[x.Name]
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
	if err := m.learn(from, to); err != nil {
		return 0, err
	}
	ledger := m.had.ledger
	return int(m.next - from), m.history.messages(from, to, func(p *published) error {
		if len(p.message.RoutedFrom()) == 0 || m.cause == state.Rescue && !ledger.waits(p) || ledger.orphaned(p) {
			return nil
		}
		if len(m.way.of(p, m.router)) == 0 || m.had.hasMessage(p) {
			return nil
		}
		m.had.add(p.LSN)
		return p.addTo(&m.Messages)
	})
}

// learn finds out what the queue has had of a range of records.
func (m *Missed) learn(from, to segment.LSN) error {
	if m.had != nil {
		if err := m.had.ledger.read(from, to); err != nil {
			return err
		}
		return m.had.ledger.addRouted(from, to, m.had)
	}
	q, ledger := m.queue, m.history.newLedger()
	if err := ledger.read(from, to); err != nil {
		return err
	}
	// The queue may have had the original of a copy before the range. Only then is the rest of the history read.
	if complete := m.history.complete(); complete < from && (segment.LSN(q.ID) < from || q.Restored() != 0) && ledger.reachesBefore(from) {
		from, ledger = complete, m.history.newLedger()
		if err := ledger.read(from, to); err != nil {
			return err
		}
	}
	m.had = ledger.received(ledger.lineage(q.ID, q.Predecessors()))
	return ledger.addRouted(from, to, m.had)
}

// way routes messages of the log again. The zero value is ready, and takes no message for held.
type way struct {
	delaying map[segment.QueueID]bool // the holding queues of delayed messages

	inquiry state.Inquiry
	scratch router.Scratch[*queue.Queue]
	queues  []*queue.Queue
}

// of returns the queues that a message reaches, until the next call: none if its exchange is missing.
//
// The record says whether an exchange held the message, whatever the policies say today. If one did, a copy went on from there.
func (w *way) of(p *published, r *router.Router[*queue.Queue]) []*queue.Queue {
	m := w.inquiry.About(&p.message)
	if m.Delayed = notHeld; slices.ContainsFunc(p.queues, func(id segment.QueueID) bool { return w.delaying[id] }) {
		m.Delayed = held
	}
	w.queues, _, _ = r.Route(w.queues[:0], m, &w.scratch)
	return w.queues
}

func held() (bool, error)    { return true, nil }
func notHeld() (bool, error) { return false, nil }

// Unroutable is the messages that no binding matched and that have not been rescued.
type Unroutable struct {
	ByQueue map[*queue.Queue]*state.Messages // that the present bindings give them to
	Left    int                              // still reach no queue
}

// Unroutable finds those of them whose exchange and routing key are wanted. A stream takes none: its offsets must not change.
func (h History) Unroutable(wanted func(exchange, key []byte) bool) (*Unroutable, error) {
	from := h.complete()
	ledger, last := h.newLedger(), h.Log.Barrier()
	if err := ledger.read(from, last); err != nil {
		return nil, err
	}
	found, total := &Unroutable{ByQueue: make(map[*queue.Queue]*state.Messages)}, 0
	had := make(map[*queue.Queue]*received)
	var way way
	err := h.messages(from, last, func(p *published) error {
		if !ledger.waits(p) || !p.isWanted(wanted) {
			return nil
		}
		h.Host.Topology.RLock()
		reached := slices.DeleteFunc(way.of(p, h.Host.Topology.Router), func(q *queue.Queue) bool { return q.Stream })
		h.Host.Topology.RUnlock()
		if len(reached) == 0 || ledger.orphaned(p) || total+len(reached) > MaxMessages { // the next rescue takes the rest
			found.Left++
			return nil
		}
		for _, q := range reached {
			if had[q] == nil {
				had[q], found.ByQueue[q] = ledger.received(ledger.lineage(q.ID, q.Predecessors())), new(state.Messages)
			}
			if !had[q].hasMessage(p) {
				had[q].add(p.LSN)
				found.ByQueue[q].Add(p.Restored)
				total++
			}
		}
		return nil
	})
	if err == nil && len(ledger.links) > 0 {
		err = found.dropRouted(ledger, from, last)
	}
	maps.DeleteFunc(found.ByQueue, func(_ *queue.Queue, m *state.Messages) bool { return m.Count == 0 })
	return found, err
}

// dropRouted removes the messages of which a queue was routed a copy or the original. Which queues matter is known only after the search.
func (u *Unroutable) dropRouted(ledger *ledger, from, to segment.LSN) error {
	had := make(map[*queue.Queue]*received)
	for q := range u.ByQueue {
		had[q] = ledger.received(ledger.lineage(q.ID, q.Predecessors()))
	}
	err := ledger.addRouted(from, to, slices.Collect(maps.Values(had))...)
	for q, all := range u.ByQueue {
		rest := new(state.Messages)
		for i := range all.Lists {
			for m := range all.Lists[i].All {
				if !had[q].has(m.LSN) {
					rest.Add(m)
				}
			}
		}
		u.ByQueue[q] = rest
	}
	return err
}

// isWanted asks about each exchange and key that the message was routed by.
func (p *published) isWanted(wanted func(exchange, key []byte) bool) bool {
	m := &p.message
	return slices.ContainsFunc(append(m.FurtherKeys(), m.Keys.RoutingKey()), func(key []byte) bool {
		return wanted(m.Keys.Exchange(), key) || wanted(m.RoutedFrom(), key)
	})
}
