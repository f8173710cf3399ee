package state

import (
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// An exchange that keeps messages stores them in hidden holding queues. x-delayed-message uses one whose messages become due after their
// delay; x-recent-history uses one that drops its oldest. These messages are stored, confirmed, checkpointed and recovered like any others.
// A due message moves on like a dead letter: one batch holds its new record and the settlement of the old one.

// HoldingKey identifies a holding queue. An exchange can have one for each purpose.
type HoldingKey struct {
	Exchange string
	Purpose  queue.HoldingPurpose
}

// MissingHoldingLocked returns declarations for the holding queues that are missing, after a new policy or a crash between two batches.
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

// RenewedHoldingLocked returns declarations that replace the holding queues that are not durable. A start needs them for the non-durable
// exchanges that are older than [State.KeepsTransient]: the log does not say which messages have left their queues.
func (h *Host) RenewedHoldingLocked() (renewed []*Change) {
	for key, q := range h.Topology.Holding {
		if !q.Durable {
			renewed = append(renewed, &Change{Op: schema.DeclareHolding, holds: key.Purpose, Queue: queue.Declaration{Name: key.Exchange}})
		}
	}
	return renewed
}

// HoldingChanges returns declarations for the holding queues that a new exchange needs.
func HoldingChanges(x *router.Exchange) []*Change {
	var changes []*Change
	declare := func(purpose queue.HoldingPurpose) {
		changes = append(changes, &Change{Op: schema.DeclareHolding, holds: purpose, Queue: queue.Declaration{Name: x.Name}})
	}
	if x.Type == router.DelayedMessage || x.Delays {
		declare(queue.ForLater)
	}
	if x.History() > 0 {
		declare(queue.ForHistory)
	}
	if x.Deduplication.Header != "" {
		declare(queue.ForKeys)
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
	} else if rules.Holds == queue.ForKeys {
		rules = exchangeRules(&x)
	}
	d := queue.Declaration{ID: c.Queue.ID, Name: x.Name}
	if d.ID == 0 {
		d.ID = segment.QueueID(lsn)
	}
	d.Durable = x.Durable || h.of.keeping.covers(segment.LSN(d.ID)) // it lasts as long as its exchange
	if old, ok := h.Topology.Holding[key]; ok {
		if old.Durable || !d.Durable || old.ID > d.ID {
			return nil // repeated by a topology snapshot or a replay
		}
		h.deleteHolding(key, old) // see RenewedHoldingLocked
	}
	q, err := h.of.newQueue(d, 0, "", h.Queues.Agenda)
	if err != nil {
		return err
	}
	h.LockQueues()
	defer h.UnlockAndDispatch()
	q.SetRules(rules, 0)
	h.addQueueLocked(q)
	h.Topology.Holding[key] = q
	h.Memory.charge(router.Footprint{}, holdingFootprint(key))
	if s := h.switchOf(key); s != nil {
		s.inherited.Store(!c.optIn)
	}
	if key == clientStateKey {
		h.ClientKeys.setQueue(q)
	} else if key == keysKey {
		h.Windows.setQueue(q)
	} else if key == branchesKey {
		h.Branches.setQueue(q)
	}
	return nil
}

// holdOnce declares a hidden queue of the default exchange, unless the route to it exists or the host has been deleted.
func (h *Host) holdOnce(log Log, route *atomic.Pointer[Route], purpose queue.HoldingPurpose) error {
	if route.Load() != nil {
		return nil
	}
	h.Topology.Lock()
	defer h.Topology.Unlock()
	if route.Load() != nil || h.Topology.Deleted {
		return nil
	}
	_, err := h.Commit(log, nil, &Change{Op: schema.DeclareHolding, holds: purpose, optIn: true})
	return err
}

// eachEntry visits the records of a hidden queue in log order. visit may discard them. The state lock is held.
func eachEntry(holder *queue.Queue, visit func(segment.LSN) error) (err error) {
	var lsns []segment.LSN
	for level := range holder.Levels() { // it has only one
		for from := segment.LSN(1); ; from = lsns[len(lsns)-1] + 1 {
			if lsns, err = level.LiveIn(lsns[:0], from, ^segment.LSN(0)); err != nil || len(lsns) == 0 {
				return err
			}
			for _, lsn := range lsns {
				if err := visit(lsn); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// dropHolding deletes the holding queues of deleted exchanges. It must follow every operation that can delete an exchange, and is
// given the number of exchanges before that operation.
func (h *Host) dropHolding(exchanges int) {
	if RouterOf(h).CountExchanges() == exchanges {
		return
	}
	for key, q := range h.Topology.Holding {
		if _, ok := h.Topology.Router.Exchange(key.Exchange); !ok {
			h.deleteHolding(key, q)
		}
	}
}

func (h *Host) deleteHolding(key HoldingKey, q *queue.Queue) {
	delete(h.Topology.Holding, key)
	h.Memory.charge(holdingFootprint(key), router.Footprint{})
	h.LockQueues()
	delete(h.Queues.ByID, q.ID)
	q.Delete()
	h.Windows.reviewLocked(q)
	h.UnlockAndDispatch()
	h.of.drop(q.ID)
}

// DelayedBy returns the number of messages that wait in an exchange. delays is false unless it is a delayed exchange.
func (h *Host) DelayedBy(exchange string) (messages int, delays bool) {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	q := h.Topology.Holding[HoldingKey{exchange, queue.ForLater}]
	if q == nil {
		return 0, false
	}
	h.LockQueues()
	defer h.UnlockQuiet()
	return q.Ready() + q.Unsettled(), true
}

// delayPurges returns a purge of the holding queue of each delayed exchange that the changes will delete. It keeps the waiting messages in
// the history for a rescue. An empty queue gets one too: a transaction may still commit messages for it.
func (h *Host) delayPurges(changes []*Change) (purges []*Change) {
	if len(h.Topology.Holding) == 0 || !slices.ContainsFunc(changes, (*Change).mayDeleteExchanges) {
		return nil
	}
	for _, name := range h.ExchangesDeletedBy(changes) {
		if q := h.Topology.Holding[HoldingKey{name, queue.ForLater}]; q != nil {
			applied := h.of.Applied()
			h.LockQueues()
			purge := &Change{Op: schema.PurgeQueue, By: changes[0].By, Messages: q.Ready() + q.Unsettled(), Removal: q.Removal(applied)}
			h.UnlockQuiet()
			purge.Queue.ID, purge.Exchange.Name = q.ID, name
			purges = append(purges, purge)
		}
	}
	return purges
}

func (c *Change) mayDeleteExchanges() bool {
	return c.Op == schema.DeleteExchange || c.Op == schema.DeleteQueue || c.Op == schema.Unbind
}

// ExchangesDeletedBy includes auto-delete exchanges. It relies on no batch both adding and removing bindings. The caller must hold the topology lock.
func (h *Host) ExchangesDeletedBy(changes []*Change) []string {
	preview := RouterOf(h).Preview()
	for _, c := range changes {
		switch c.Op {
		case schema.Unbind:
			preview.Unbind(c.Binding)
		case schema.DeleteQueue:
			preview.RemoveQueue(c.Queue.Name)
		case schema.DeleteExchange:
			preview.Delete(c.Exchange.Name)
		}
	}
	return preview.Deleted
}
