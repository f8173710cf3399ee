package state

import (
	"maps"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// View is the content of a topology snapshot as of some record. Taking one is cheap at any size, and reading it needs no lock. A queue's
// horizon and deadline flag are read late, which is harmless because later records repeat them.
type View struct {
	access     *access.State
	used       Used
	history    History
	keeping    schema.Keeping
	erased     erasure.Packed
	Generation Generation
	Hosts      []hostView
}

// Generation changes whenever a view changes other than through [Host.Commit].
type Generation struct{ access, retimed uint64 }

type hostView struct {
	ID       uint32
	policies policy.Set
	holding  map[HoldingKey]*queue.Queue
	router   routerSnapshot
	// staleRules is true if some queues may not have the rules of these policies yet. Their deadlines must then be computed again.
	staleRules bool
	lastPolicy segment.LSN
	// branchesOptIn and keysOptIn are the Change.optIn of those holding queues.
	branchesOptIn, keysOptIn bool
}

// viewLocked takes a view. The append lock is held.
func (s *State) viewLocked() View {
	v := View{access: s.Control.State(), used: s.Used, Generation: Generation{access: s.Control.Generation()}, Hosts: make([]hostView, 0, len(s.Hosts()))}
	v.history, v.keeping, v.erased = s.History(), s.keeping.load(), s.erased.load()
	for _, h := range s.Hosts() {
		v.Generation.retimed += h.Retimed.Load() + h.rulesApplied.Load() // read first: if it lags, the next view differs
		v.Hosts = append(v.Hosts, h.viewLocked())
	}
	return v
}

// viewLocked takes a view of a virtual host that is not deleted. It copies the holding queues, which are few.
func (h *Host) viewLocked() hostView {
	t := &h.Topology
	return hostView{
		ID: h.ID, policies: t.Policies, holding: maps.Clone(t.Holding), router: new(RouterOf(h).Snapshot()),
		staleRules: h.rulesApplied.Load() != h.policyChanges, lastPolicy: h.lastPolicy,
		branchesOptIn: !h.transactionID.inherited.Load(), keysOptIn: !h.sequence.inherited.Load(),
	}
}

// queues yields all queues, including holding queues.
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

// Inventory is a virtual host's topology at one instant. Reading it needs no lock.
type Inventory struct {
	routerSnapshot
	Policies policy.Set
}

// Inventory takes an inventory, which is cheap at any size. It is not inlined, for the reason given at [Router].
//
//go:noinline
func (h *Host) Inventory() (i Inventory) {
	h.of.cfg.Pause(func(segment.LSN) {
		r := RouterOf(h)
		if h.Topology.Deleted { // Empty changes its router without the append lock
			r = router.New[*queue.Queue]()
		}
		i = Inventory{new(r.Snapshot()), h.Topology.Policies}
	})
	return i
}

// SettingsOf returns a queue's effective settings and the policies that contributed to them.
func (i *Inventory) SettingsOf(h *Host, d *queue.Declaration) (policy.Settings, policy.Applied) {
	return i.Policies.EffectiveQueue(d.Name, h.settingsOf(d))
}

// RulesReader returns [Inventory.RulesOf] for a pass over many queues. Neighbours with equal settings share a result, which is read only.
func (i *Inventory) RulesReader(h *Host) func(*queue.Declaration) *queue.Rules {
	var reader policy.Reader
	var last *policy.Settings
	var shared *queue.Rules
	return func(d *queue.Declaration) *queue.Rules {
		if settings := reader.Effective(&i.Policies, Facts(h.Name, d), d.Arguments); settings != last {
			last, shared = settings, new(rules(settings))
		}
		return shared
	}
}

// RulesOf returns a queue's rules under the inventory's policies, without those that follow from the broker's own settings.
func (i *Inventory) RulesOf(h *Host, d *queue.Declaration) queue.Rules {
	settings, _ := i.SettingsOf(h, d)
	return rules(&settings)
}
