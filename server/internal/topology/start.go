package topology

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Start makes what a recovery found in a virtual host fit for clients: what does not survive a restart goes, and exchanges get
// the queues that they lack.
func (h *Host) Start() error {
	if err := h.dropTransient(); err != nil {
		return err
	}
	h.Topology.Lock()
	defer h.Topology.Unlock()
	_, err := h.commitMany(h.MissingHoldingLocked())
	return err
}

// HoldClientState makes the virtual host fit to keep state for clients. It need not be called again.
func (h *Host) HoldClientState() error {
	if h.HoldsClientState() {
		return nil
	}
	h.Topology.Lock()
	defer h.Topology.Unlock()
	if h.HoldsClientState() { // somebody was faster
		return nil
	}
	_, err := h.commit(state.ClientStateChange())
	return err
}

// dropTransient deletes what does not survive a restart (EXCH-13, DUR-01). That is said in the log:
// names may be used again by what comes after.
func (h *Host) dropTransient() error {
	h.Topology.Lock()
	defer h.Topology.Unlock()
	var gone []state.Change
	for _, q := range h.Topology.Router.Queues() {
		if !q.Durable {
			gone = append(gone, state.Change{Op: schema.DeleteQueue, Queue: q.Declaration})
		}
	}
	for x := range h.Topology.Router.Exchanges() {
		if !x.Durable {
			gone = append(gone, state.Change{Op: schema.DeleteExchange, Exchange: x})
		}
	}
	for i := range gone {
		c := &gone[i]
		if _, ok := h.Topology.Router.Exchange(c.Exchange.Name); c.Op == schema.DeleteExchange && !ok {
			continue // an auto-delete exchange went with its last binding
		}
		if _, err := h.commit(c); err != nil {
			return err
		}
	}
	return nil
}
