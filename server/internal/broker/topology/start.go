package topology

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Start prepares a recovered virtual host for clients. It deletes the objects that do not survive a restart, and declares missing holding
// queues.
func (h *Host) Start() error {
	if err := h.dropTransient(); err != nil {
		return err
	}
	h.Topology.Lock()
	defer h.Topology.Unlock()
	_, err := h.commitMany(append(h.RenewedHoldingLocked(), h.MissingHoldingLocked()...))
	return err
}

// HoldClientState makes the virtual host fit to keep state for clients. It need not be called again.
func (h *Host) HoldClientState() error {
	if h.ClientKeys.InUse() {
		return nil
	}
	h.Topology.Lock()
	defer h.Topology.Unlock()
	if h.ClientKeys.InUse() { // created concurrently
		return nil
	}
	_, err := h.commit(state.ClientStateChange())
	return err
}

// dropTransient deletes what does not survive a restart (EXCH-13, DUR-01). It logs the deletions, because the names may be used again.
func (h *Host) dropTransient() error {
	h.Topology.Lock()
	defer h.Topology.Unlock()
	var gone, autoDelete []*state.Change
	h.LockQueues()
	for _, q := range h.Queues.Agenda.Recovered() {
		if !q.Durable && q.Rules().Holds == queue.ForConsumers {
			gone = append(gone, &state.Change{Op: schema.DeleteQueue, Queue: q.Declaration})
		}
	}
	h.UnlockQuiet()
	slices.SortFunc(gone, func(a, b *state.Change) int { return cmp.Compare(a.Queue.Name, b.Queue.Name) })
	for x := range h.Topology.Router.Exchanges() {
		switch {
		case h.lasts(&x):
		case x.AutoDelete:
			autoDelete = append(autoDelete, &state.Change{Op: schema.DeleteExchange, Exchange: x})
		default:
			gone = append(gone, &state.Change{Op: schema.DeleteExchange, Exchange: x})
		}
	}
	if _, err := h.commitMany(gone); err != nil {
		return err
	}
	for _, c := range autoDelete { // one by one, because each may go with the last binding to something else
		if _, ok := h.Topology.Router.Exchange(c.Exchange.Name); !ok {
			continue
		}
		if _, err := h.commit(c); err != nil {
			return err
		}
	}
	return nil
}
