package topology

import (
	"hash/crc32"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Proposal holds changes of settings that are not made yet.
type Proposal struct {
	Access []access.Change
	// Hosts has the changes within the virtual hosts of this group, and within those that do not exist yet.
	Hosts   []HostProposal
	Skipped []string // the definitions that would be left out
}

// HostProposal holds the changes within one virtual host.
type HostProposal struct {
	Name                        string
	Policies                    []*state.Change
	Exchanges, Queues, Bindings int // that would be created
}

// ProposeDefinitions returns the changes that [Registry.ApplyDefinitions] would make. With check, it also refuses what that would, and
// only group 0 may be called.
func (r *Registry) ProposeDefinitions(d *definitions.Definitions, check bool) (p Proposal, err error) {
	draft, err := r.draftDefinitions(d, nil, r.Access())
	if err == nil && check {
		err = r.checkDefinitions(d, nil, draft)
	}
	if err != nil {
		return p, err
	}
	p.Access = slices.Concat(draft.changes, planBridges(draft.next, d, nil))
	p.Skipped = slices.Concat(d.Skipped.Lines(), draft.skipped.Lines())
	for _, defs := range draft.hosts {
		if h := r.host(defs.name); h != nil {
			p.Hosts = append(p.Hosts, h.propose(defs, draft.next))
		} else if _, exists := draft.before.VHost(defs.name); !exists {
			exchanges := slices.DeleteFunc(defs.exchanges, func(x definitions.Exchange) bool { return x.Name == "" || state.IsReserved(x.Name) })
			p.Hosts = append(p.Hosts, HostProposal{defs.name, defs.policyChanges(draft.next, new(policy.Set)), len(exchanges), len(defs.queues), len(defs.bindings)})
		}
	}
	return p, nil
}

func (h *Host) propose(defs *hostDefinitions, next *access.State) HostProposal {
	p := HostProposal{Name: h.Name, Policies: defs.policyChanges(next, new(h.Inventory().Policies))}
	if shard, _ := h.Shard(); shard > 0 { // the first shard counts for all
		return p
	}
	for i := range defs.exchanges {
		if _, exists := h.ExchangeNamed(definedExchange(&defs.exchanges[i]).Name); !exists {
			p.Exchanges++
		}
	}
	isRemotePartition := func(name string) bool {
		h.Topology.RLock()
		defer h.Topology.RUnlock()
		return h.FindRemotePartition(name) != nil
	}
	for i := range defs.queues {
		if name := definedQueue(&defs.queues[i]).Name; h.QueueNamed(name) == nil && !isRemotePartition(name) {
			p.Queues++
		}
	}
	for i := range defs.bindings {
		if b := definedBinding(&defs.bindings[i]); !h.HasBinding(b) && !isRemotePartition(b.Destination) {
			p.Bindings++
		}
	}
	return p
}

// settingLocks are shared out among the virtual hosts, so that a slow plan in one of them delays few others.
type settingLocks [16]sync.RWMutex

// LockSettings locks the policies and parameters of a virtual host, or all settings if vhost is empty. A change that depends on the present
// settings locks them exclusively from its check until it is safe. Other changes share the lock, and so share their syncs. The lock comes
// before all others, and no message waits for it.
func (r *Registry) LockSettings(vhost string, exclusive bool) (unlock func()) {
	locks := r.settings[:]
	if vhost != "" {
		locks = locks[crc32.ChecksumIEEE([]byte(vhost))%uint32(len(locks)):][:1]
	}
	lock, release := (*sync.RWMutex).RLock, (*sync.RWMutex).RUnlock
	if exclusive {
		lock, release = (*sync.RWMutex).Lock, (*sync.RWMutex).Unlock
	}
	for i := range locks {
		lock(&locks[i])
	}
	return func() {
		for i := range locks {
			release(&locks[i])
		}
	}
}
