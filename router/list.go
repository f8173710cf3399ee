package router

import (
	"iter"
	"slices"
)

// The iterators of this file are walked under the owner's read lock, to the end or not. Their order
// is stable: it depends on what there is, not on how it came to be.

// Exchange finds an exchange by its name; the empty name is the default exchange.
func (r *Router[Q]) Exchange(name string) (Exchange, bool) {
	x, ok := r.exchanges[name]
	if !ok {
		return Exchange{}, false
	}
	return x.declared, true
}

// CountExchanges returns how many exchanges there are, the default one among them.
func (r *Router[Q]) CountExchanges() int { return len(r.exchanges) }

// Len returns how many exchanges, queues and bindings there are.
func (r *Router[Q]) Len() int { return r.listed.Len() }

// CountQueues returns how many queues there are.
func (r *Router[Q]) CountQueues() int { return len(r.queues) }

// Exchanges lists all exchanges by name, the default one first.
func (r *Router[Q]) Exchanges() iter.Seq[Exchange] { return r.listed.Exchanges() }

// Queues lists the queues by name. Each is what the default exchange has instead of a binding: from
// "", to the queue, by its name.
func (r *Router[Q]) Queues() iter.Seq2[string, Q] { return r.listed.Queues() }

// Bindings lists all bindings by source, kind of destination, destination, key and arguments; but of
// several from an x-consistent-hash exchange to one destination, the one that counts comes first. A
// router that is given them in this order routes as this one.
func (r *Router[Q]) Bindings() iter.Seq[Binding] { return r.listed.Bindings() }

// BindingsTo lists the bindings that lead to a queue or an exchange, in the order of Bindings.
func (r *Router[Q]) BindingsTo(kind Kind, name string) iter.Seq[Binding] {
	var v *vertex[Q]
	if kind == ToQueue {
		v = r.queues[name]
	} else if x, ok := r.exchanges[name]; ok {
		v = &x.vertex
	}
	if v == nil {
		return func(func(Binding) bool) {}
	}
	return sorted(slices.Values(v.incoming))
}

// SomeBindings returns up to so many of the bindings that a queue or an exchange takes along when it is deleted: those that
// lead to it, and those that lead from an exchange. They are in no order, so it takes no time, however many there are.
func (r *Router[Q]) SomeBindings(kind Kind, name string, most int) (some []Binding) {
	v, from := r.queues[name], map[identity]*binding[Q](nil)
	if kind == ToExchange {
		x, ok := r.exchanges[name]
		if !ok {
			return nil
		}
		v, from = &x.vertex, x.bindings
	}
	if v == nil {
		return nil
	}
	add := func(b *binding[Q]) (more bool) {
		if b.linked(now) {
			some = append(some, b.declared)
		}
		return len(some) < most
	}
	for _, b := range from {
		if !add(b) {
			return some
		}
	}
	for _, b := range v.incoming {
		if !add(b) {
			break
		}
	}
	return some
}

// sorted lists bindings of which one end is there.
func sorted[Q comparable](bindings iter.Seq[*binding[Q]]) iter.Seq[Binding] {
	return func(yield func(Binding) bool) {
		var there []*binding[Q]
		for b := range bindings {
			if b.linked(now) {
				there = append(there, b)
			}
		}
		slices.SortFunc(there, (*binding[Q]).compare)
		for _, b := range there {
			if !yield(b.declared) {
				return
			}
		}
	}
}
