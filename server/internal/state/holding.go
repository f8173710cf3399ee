package state

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// An exchange that keeps messages does so in queues of its own, which no client sees: x-delayed-message in
// one whose messages are due when their delay is over, x-recent-history in one that gives up its oldest. So
// what they keep is stored, confirmed, checkpointed and recovered like everything else in a queue; and a
// message that is due goes on as dead letters do, its new record and the end of the old one being one batch
// of the log.

// HoldingKey names an exchange's own queue: an exchange can have one of each purpose.
type HoldingKey struct {
	Exchange string
	Purpose  queue.HoldingPurpose
}

// MissingHoldingLocked are the declarations of the queues that exchanges need and do not have: a policy has
// come, or a crash between two batches.
func (h *Host) MissingHoldingLocked() []*Change {
	var missing []*Change
	for x := range h.Topology.Router.Exchanges() {
		for _, c := range HoldingChanges(&x) {
			if h.Topology.Holding[HoldingKey{x.Name, c.holds}] == nil {
				missing = append(missing, c)
			}
		}
	}
	return missing
}

// HoldingChanges are the declarations of the queues that a new exchange needs.
func HoldingChanges(x *router.Exchange) []*Change {
	var changes []*Change
	keeper := func(purpose queue.HoldingPurpose) {
		changes = append(changes, &Change{Op: schema.DeclareHolding, holds: purpose, Queue: queue.Declaration{Name: x.Name}})
	}
	if x.Type == router.DelayedMessage || x.Delays {
		keeper(queue.ForLater)
	}
	if x.History() > 0 {
		keeper(queue.ForHistory)
	}
	return changes
}

func (h *Host) applyDeclareHolding(c *Change, lsn segment.LSN) error {
	x, ok := h.Topology.Router.Exchange(c.Queue.Name)
	if !ok {
		return router.NoExchange{Name: c.Queue.Name}
	}
	rules, key := queue.NoRules, HoldingKey{x.Name, c.holds}
	if rules.Holds = c.holds; rules.Holds == queue.ForHistory {
		rules.MaxLength = int64(x.History())
	}
	d := queue.Declaration{ID: c.Queue.ID, Name: x.Name, Durable: x.Durable}
	if d.ID == 0 {
		d.ID = segment.QueueID(lsn)
	}
	if _, ok := h.Topology.Holding[key]; ok {
		return nil // told again by a topology snapshot or a replay
	}
	q, err := h.of.newQueue(d, 0, h.Queues.Agenda)
	if err != nil {
		return err
	}
	h.Queues.Lock()
	defer h.Unlock()
	q.SetRules(rules, 0)
	h.Queues.ByID[d.ID] = q
	h.Topology.Holding[key] = q
	if key == clientStateKey {
		h.Queues.clients = clientState{queue: q, byKey: make(map[string]segment.LSN)}
		route := h.newRoute([]*queue.Queue{q}, 0, 0)
		route.keeping = 1
		h.stateRoute.Store(route)
	}
	return nil
}

// dropHolding ends the queues of exchanges that are gone. It follows on all that may delete an exchange.
func (h *Host) dropHolding() {
	for key, q := range h.Topology.Holding {
		if _, ok := h.Topology.Router.Exchange(key.Exchange); ok {
			continue
		}
		delete(h.Topology.Holding, key)
		h.Queues.Lock()
		delete(h.Queues.ByID, q.ID)
		q.Delete()
		h.Unlock()
		h.of.drop(q.ID)
	}
}
