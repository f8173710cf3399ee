package state

import (
	"slices"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// ApplyHost creates or deletes a virtual host if that is the change, which the log holds. The caller holds
// the append lock and the topology lock of a host that is deleted, or replays.
func (s *State) ApplyHost(c access.Change) {
	switch c := c.(type) {
	case access.PutVHost:
		s.LastHost = max(s.LastHost, c.VHost.ID)
		if s.host(c.VHost.ID) == nil {
			s.add(c.VHost.ID, c.VHost.Name)
		}
		s.host(c.VHost.ID).traced.Store(c.VHost.Tracing)
	case access.DeleteVHost:
		i := slices.IndexFunc(s.Hosts(), func(h *Host) bool { return h.Name == c.Name })
		if i < 0 {
			return
		}
		h := s.Hosts()[i]
		others := slices.Delete(slices.Clone(s.Hosts()), i, i+1)
		s.all.Store(&others)
		h.Topology.Deleted = true
		s.heard(h, false)
		if s.Replaying() {
			h.Empty()
		}
	}
}

// Empty takes away all that was in a virtual host that is no more. Nothing else changes it: the topology lock is held, or
// the log replayed.
func (h *Host) Empty() {
	r := h.Topology.Router
	var exchanges, queues []string
	for x := range r.Exchanges() {
		if !predeclared(x.Name) {
			exchanges = append(exchanges, x.Name)
		}
	}
	for name := range r.Queues() {
		queues = append(queues, name)
	}
	for _, name := range exchanges {
		_, _ = r.Delete(name) // it may have gone with another
	}
	for _, name := range queues {
		r.RemoveQueue(name)
	}
	h.Queues.Lock()
	defer h.Unlock()
	for id, q := range h.Queues.ByID {
		q.Delete() // its consumers' connections are closed
		h.of.drop(id)
	}
	clear(h.Queues.ByID)
	clear(h.Topology.Holding)
	h.Queues.clients = clientState{}
}
