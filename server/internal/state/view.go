package state

import (
	"maps"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// View is all that a topology snapshot tells, as it was after some record of the log. It is taken in no time, whatever there is, and
// read without a lock. What it tells of a queue's horizon and deadlines is that of the moment at which it is read: records
// behind the view say the same again.
type View struct {
	access     *access.State
	Generation Generation
	Hosts      []hostView
}

// Generation tells of what changes in a view without [Host.Commit].
type Generation struct{ access, retimed uint64 }

type hostView struct {
	ID       uint32
	policies policy.Set
	holding  map[HoldingKey]*queue.Queue
	router   router.Snapshot[*queue.Queue]
}

// viewLocked takes a view. The append lock is held.
func (s *State) viewLocked() View {
	v := View{access: s.Control.State(), Generation: Generation{access: s.Control.Generation()}, Hosts: make([]hostView, 0, len(s.Hosts()))}
	for _, h := range s.Hosts() {
		v.Generation.retimed += h.Retimed.Load()
		v.Hosts = append(v.Hosts, h.viewLocked())
	}
	return v
}

// viewLocked takes a view of a virtual host that is not deleted. Exchanges have few queues of their own.
func (h *Host) viewLocked() hostView {
	t := &h.Topology
	return hostView{
		ID: h.ID, policies: t.Policies, holding: maps.Clone(t.Holding), router: t.Router.Snapshot(),
	}
}

// queues yields all queues, those of exchanges among them.
func (h *hostView) queues(yield func(*queue.Queue) bool) {
	for _, q := range h.holding {
		if !yield(q) {
			return
		}
	}
	for _, q := range h.router.Queues() {
		if !yield(q) {
			return
		}
	}
}

// View takes a view.
func (s *State) View() (v View) {
	s.cfg.Pause(func(segment.LSN) { v = s.viewLocked() })
	return v
}

// Inventory is what a virtual host has at one moment. It is read without a lock.
type Inventory struct {
	router.Snapshot[*queue.Queue]
	Policies policy.Set
}

// Inventory takes an inventory of the host, in no time, whatever there is.
func (h *Host) Inventory() (i Inventory) {
	h.of.cfg.Pause(func(segment.LSN) { i = Inventory{h.Topology.Router.Snapshot(), h.Topology.Policies} })
	return i
}

// SettingsOf are what is in force for a queue, and the policies that had a hand in it.
func (i *Inventory) SettingsOf(h *Host, d *queue.Declaration) (policy.Settings, policy.Applied) {
	return i.Policies.EffectiveQueue(d.Name, h.settingsOf(d))
}
