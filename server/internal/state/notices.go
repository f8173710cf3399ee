package state

import (
	"unique"
)

// ForgetNotices forgets the notices for operators that were last renewed before a time, in ms, and the counts of deleted exchanges. Both
// have names that may have ended. No lock may be held.
func (h *Host) ForgetNotices(before int64) {
	h.missed.forget(before)
	h.Dropped.forget(before)
	h.Evictions.forget(before)
	h.Windows.ForgetProducers(before)
	h.forgetDeletedSources()
}

func (h *Host) forgetDeletedSources() {
	deleted := make(map[unique.Handle[string]]bool)
	for q := range h.QueuesInTurn {
		for _, s := range q.Stats().Sources() {
			deleted[s.Exchange] = true
		}
	}
	h.Topology.RLock()
	for name := range deleted {
		if _, exists := h.Topology.Router.Exchange(name.Value()); exists {
			delete(deleted, name)
		}
	}
	h.Topology.RUnlock()
	if len(deleted) == 0 {
		return
	}
	for q := range h.QueuesInTurn {
		q.Stats().ForgetSources(deleted)
	}
}
