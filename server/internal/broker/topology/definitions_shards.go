package topology

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// defineShared has the directory store the policies and super streams of a sharded host, and removes them from defs. It runs in the first
// shard, and returns the number of changes.
func (h *Host) defineShared(defs *hostDefinitions) (int, error) {
	if err := h.checkAllForwarding(defs.settings); err != nil {
		return 0, err
	}
	h.Topology.Lock()
	local := h.policyChangesLocked(defs)
	h.logDefinedPolicies(local)
	var changes []access.Change
	for _, c := range local {
		if c.Op == schema.PutPolicy {
			changes = append(changes, h.putSharedPolicy(c.Policy))
		} else if s := h.of.Access().Shared(h.Name, policyKind(c.Policy.Operator), c.Policy.Name); s != nil {
			changes = append(changes, access.DeleteShared{SharedID: s.SharedID})
		}
	}
	for _, s := range h.newSuperStreamsLocked(defs) {
		changes, local = append(changes, access.PutShared{Shared: s}), append(local, h.superStreamChangesLocked(s, access.Author{})...)
	}
	err := h.CheckGrowth(local...)
	h.Topology.Unlock()
	if err == nil || h.unlimited {
		err = h.share(defs.file.By, changes...)
	}
	if err != nil {
		return 0, err
	}
	defs.policies, defs.dropped = nil, nil
	defs.queues = slices.DeleteFunc(defs.queues, func(q definitions.Queue) bool { return h.otherShard(q.Name) != nil })
	for i := range defs.bindings {
		b := definedBinding(&defs.bindings[i])
		if !h.mayBePartition(&b) && h.checkShardBinding(&b) != nil ||
			b.DestinationKind == router.ToQueue && h.otherShard(b.Destination) != nil && h.sharedSuperStream(b.Source) == nil {
			return 0, refusal.Errorf(refusal.Precondition, "%s: a binding cannot lead to another shard; the import is incomplete", defs.bindings[i].Where)
		}
	}
	return len(changes), nil
}

// takePartitions removes from defs the bindings that may be those of partitions, and returns them by exchange.
func (h *Host) takePartitions(defs *hostDefinitions) map[string][]router.Binding {
	if !h.Sharded() {
		return nil
	}
	taken := make(map[string][]router.Binding)
	defs.bindings = slices.DeleteFunc(defs.bindings, func(defined definitions.Binding) bool {
		b := definedBinding(&defined)
		if !h.mayBePartition(&b) {
			return false
		}
		taken[b.Source] = append(taken[b.Source], b)
		return true
	})
	return taken
}

// definePartitions makes those bindings once their streams exist, and returns the number of changes.
func (h *Host) definePartitions(byExchange map[string][]router.Binding) (done int, _ error) {
	for _, exchange := range slices.Sorted(maps.Keys(byExchange)) {
		added, others, err := h.bindPartitions(access.Author{}, byExchange[exchange]...)
		h.Topology.Lock()
		for i := 0; i < len(others) && err == nil; i++ {
			if exists, missing := h.Topology.Router.CheckBind(others[i]); exists || missing != nil {
				continue
			}
			if err = h.checkShardBinding(&others[i]); err == nil {
				_, err = h.commit(&state.Change{Op: schema.Bind, Binding: others[i]})
				added++
			}
		}
		h.Topology.Unlock()
		if err != nil {
			return 0, err
		}
		done += added
	}
	return done, nil
}

// newSuperStreamsLocked finds the defined super streams that are new in all their parts, and need no layout.
func (h *Host) newSuperStreamsLocked(defs *hostDefinitions) (all []*access.Shared) {
	queues, from, links := make(map[string]*definitions.Queue), make(map[string][]router.Binding), make(map[string]int)
	for i := range defs.queues {
		queues[defs.queues[i].Name] = &defs.queues[i]
	}
	for i := range defs.bindings {
		b := definedBinding(&defs.bindings[i])
		if links[b.Destination]++; b.Arguments[argPartitionOrder] != nil && b.DestinationKind == router.ToQueue {
			from[b.Source] = append(from[b.Source], b)
		} else {
			links[b.Source]++
		}
	}
	for _, x := range defs.exchanges {
		bindings := from[x.Name]
		if _, exists := h.Topology.Router.Exchange(x.Name); exists || x.Type != router.Direct || bindings == nil {
			continue
		}
		slices.SortFunc(bindings, byPartitionOrder)
		first := queues[bindings[0].Destination]
		unfit := func(b router.Binding) bool {
			q := queues[b.Destination]
			_, exists := h.Topology.Router.Queue(b.Destination)
			return exists || q == nil || links[q.Name] > 1 || q.Arguments["x-queue-type"] != "stream" || !reflect.DeepEqual(q.Arguments, first.Arguments)
		}
		s := h.newShared(access.SuperStream, x.Name, nil)
		numbered := true
		for i, b := range bindings {
			order, _ := amqp.Int(b.Arguments[argPartitionOrder])
			numbered = numbered && order == int64(i) && len(b.Arguments) == 1
			s.Partitions = append(s.Partitions, Partition{Stream: b.Destination, Key: b.Key})
		}
		if !numbered || len(bindings) > MaxPartitions || links[x.Name] > 0 || slices.ContainsFunc(bindings, unfit) ||
			cmp.Or(checkForwarders(defs.settings, s), checkForwarders(h.settingsLocked, s)) != nil {
			continue // definePartitions assembles it
		}
		s.Settings, all = first.Arguments, append(all, s)
	}
	return all
}
