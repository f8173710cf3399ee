package state

import (
	"slices"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// ApplyHost applies what a logged change of access means for the virtual hosts and for [State.Used]. Outside a replay the caller holds
// the append lock, and the topology lock of a host being deleted.
func (s *State) ApplyHost(c access.Change) {
	s.Used.note(c)
	switch c := c.(type) {
	case access.PutVHost:
		if c.VHost.Remote {
			return
		}
		if s.host(c.VHost.ID) == nil {
			s.add(c.VHost.ID, c.VHost.Name)
		}
		h := s.host(c.VHost.ID)
		h.shard.Store(int32(c.VHost.Shard))
		h.shards.Store(int32(len(c.VHost.Shards)))
		h.traced.Store(c.VHost.Tracing)
		h.WasDeleted.Store(c.VHost.Undos > 0)
		h.transactionID.set.Store(uint32(c.VHost.Headers.TransactionID))
		h.sequence.set.Store(uint32(c.VHost.Headers.Sequence))
	case access.DeleteVHost:
		i := slices.IndexFunc(s.Hosts(), func(h *Host) bool { return h.Name == c.Name })
		if i < 0 {
			return
		}
		h := s.Hosts()[i]
		others := slices.Delete(slices.Clone(s.Hosts()), i, i+1)
		s.all.Store(&others)
		h.Topology.Deleted = true
		h.Memory.close()
		s.setEventHost(h, false)
		if s.Replaying() {
			h.Empty()
		}
	}
}

// DeletedHost returns an empty stand-in for a deleted virtual host, with which its history can be searched. It must not be changed.
func (s *State) DeletedHost(v *access.VHost) *Host {
	h := newHost(s, v.ID, v.Name)
	h.Memory.close()
	h.WasDeleted.Store(true)
	return h
}

// Empty removes the contents of a deleted virtual host. Outside a replay the caller holds the topology lock.
func (h *Host) Empty() {
	r := RouterOf(h)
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
		_, _ = r.Delete(name) // it may have been auto-deleted with another
	}
	for _, name := range queues {
		r.RemoveQueue(name)
	}
	h.LockQueues()
	defer h.UnlockAndDispatch()
	for id, q := range h.Queues.ByID {
		q.Delete() // its consumers' connections are closed
		h.of.drop(id)
	}
	clear(h.Queues.ByID)
	h.Queues.unnotified = nil
	clear(h.Topology.Holding)
	h.ClientKeys.close()
	h.Windows.closeLocked()
	h.Branches.close()
}
