package model

import (
	"maps"
	"reflect"
	"slices"
)

// Import loads the exported definitions of a virtual host, which may be another one. It adds what is missing and replaces policies
// and parameters. It backfills nothing. It returns false if the broker refuses.
func (h *Host) Import(from *Host) bool {
	if h.conflictsWith(from) {
		return false
	}
	empty := !slices.ContainsFunc(Sorted(h.Queues), func(q *Queue) bool { return len(q.All()) > 0 })
	merge := func(to, from map[string]Policy) {
		for name, p := range from {
			// The broker sets one policy after the other, and each takes effect at once.
			h.unspecifiedIf(!empty && len(from) > 1 && !reflect.DeepEqual(to[name], p), "the order of imported policies matters")
			to[name] = p
		}
	}
	h.unspecifiedIf(!empty && len(from.Policies) > 0 && len(from.OperatorPolicies) > 0, "the order of imported policies matters")
	h.Ignores = IgnoredHeaders{h.Ignores.TransactionID && from.Ignores.TransactionID, h.Ignores.Sequence && from.Ignores.Sequence}
	h.importParameters(from)
	merge(h.Policies, from.Policies)
	merge(h.OperatorPolicies, from.OperatorPolicies)
	for _, q := range Sorted(h.Queues) {
		q.dispatch()
	}
	h.unspecifiedIf(len(h.deaths) > 0, "dead letters race with imported bindings")
	for _, name := range slices.Sorted(maps.Keys(from.Exchanges)) {
		if _, exists := h.Exchanges[name]; !exists {
			h.DeclareExchange(name, from.Exchanges[name])
		}
	}
	for _, q := range Sorted(from.Queues) {
		switch present := h.Queues[q.Name]; {
		case q.Exclusive: // DEF-03
		case present == nil:
			d := q.Declaration
			d.Tenant = 0 // a file names no declarer
			if declared := h.DeclareQueue(d); q.OfMQTT() {
				h.adopt(declared, q.session)
			}
		case q.session != nil:
			h.unspecifiedIf(!maps.Equal(q.session.Subscriptions, present.session.Subscriptions), "a filter may get two bindings")
		}
	}
	for _, b := range from.Bindings {
		if b.ToExchange || !from.Queues[b.Destination].Exclusive {
			h.unspecifiedIf(!b.ToExchange && h.Queues[b.Destination].Exclusive && !slices.Contains(h.Bindings, b), "the queue is exclusive now")
			h.addBinding(b)
		}
	}
	return true
}

// conflictsWith reports whether an export has an exchange or a queue that exists with other properties.
func (h *Host) conflictsWith(from *Host) bool {
	for name, x := range from.Exchanges {
		if present, exists := h.Exchanges[name]; exists && present != x {
			return true
		}
	}
	for _, q := range Sorted(from.Queues) {
		if present := h.Queues[q.Name]; present != nil && !q.Exclusive {
			h.unspecifiedIf(present.Exclusive, "the queue is exclusive now")
			if present.Type != q.Type || present.Durable != q.Durable || present.AutoDelete != q.AutoDelete {
				return true
			}
			h.unspecifiedIf(!maps.Equal(present.Arguments, q.Arguments), "the model does not know which arguments an import compares")
		}
	}
	return false
}

// Migrate replaces the broker by a new one that has loaded all its definitions, and none of its messages.
func (b *Broker) Migrate() {
	hosts := Sorted(b.Hosts)
	b.Hosts, b.Handlings = map[string]*Host{}, nil
	b.PutHost("/", Classic)
	for _, from := range hosts {
		b.PutHost(from.Name, from.DefaultType)
		b.Hosts[from.Name].Permissions = from.Permissions
		b.Hosts[from.Name].Import(from)
	}
}

// ParameterName names a shovel, an upstream or a set of upstreams in a virtual host.
type ParameterName struct {
	Component, Name string
}

// Parameter is a value in JSON, and the user who set it.
type Parameter struct {
	Value, Owner string
	OwnerDeleted bool
}

// importParameters replaces parameters by exported ones. An export names an owner, who is now the user of that name, if there is one.
func (h *Host) importParameters(from *Host) {
	for name, p := range from.Parameters {
		_, exists := h.broker.Users[p.Owner]
		p.OwnerDeleted = p.OwnerDeleted || !exists
		h.Parameters[name] = p
	}
}
