package router

import (
	"cmp"
	"iter"
)

// Snapshot is what a router had at one moment. It never changes, and is read without a lock while the router goes on.
type Snapshot[Q comparable] struct {
	exchanges tree[string, Exchange]
	queues    tree[string, Q]
	bindings  tree[*binding[Q], struct{}]
	// generation is that of the router. What was unlinked later is still in the snapshot.
	generation uint64
}

func newSnapshot[Q comparable]() Snapshot[Q] {
	return Snapshot[Q]{
		exchanges:  newTree[string, Exchange](cmp.Compare[string]),
		queues:     newTree[string, Q](cmp.Compare[string]),
		bindings:   newTree[*binding[Q], struct{}]((*binding[Q]).place),
		generation: now,
	}
}

// Snapshot takes a snapshot in constant time: it shares the lists, and the router copies the parts that it changes later. Calls that read
// the router may run meanwhile, but no other call of Snapshot and none that changes the router.
func (r *Router[Q]) Snapshot() Snapshot[Q] {
	return Snapshot[Q]{r.listed.exchanges.clone(), r.listed.queues.clone(), r.listed.bindings.clone(), r.Generation()}
}

// Len is how many exchanges, queues and bindings there are.
func (s *Snapshot[Q]) Len() int { return s.exchanges.len() + s.queues.len() + s.bindings.len() }

// Exchanges lists all exchanges by name, the default one first.
func (s *Snapshot[Q]) Exchanges() iter.Seq[Exchange] {
	return func(yield func(Exchange) bool) {
		for _, x := range s.exchanges.all() {
			if !yield(x) {
				return
			}
		}
	}
}

// Queues lists the queues by name.
func (s *Snapshot[Q]) Queues() iter.Seq2[string, Q] {
	return s.queues.all()
}

// Bindings lists all bindings as [Router.Bindings] does. Of several bindings from an x-consistent-hash exchange to one
// destination, the one that counts now comes first. So a router that is rebuilt from this list, with later changes
// repeated, routes the same.
func (s *Snapshot[Q]) Bindings() iter.Seq[Binding] {
	return func(yield func(Binding) bool) {
		var waiting []*binding[Q] // to the destination that is being listed
		flush := func() bool {
			for _, b := range waiting {
				if !yield(b.declared) {
					return false
				}
			}
			waiting = waiting[:0]
			return true
		}
		for b := range s.bindings.all() {
			if !b.linked(s.generation) {
				continue
			}
			if len(waiting) > 0 && !waiting[0].besides(b) && !flush() {
				return
			}
			if b.waiting.Load() {
				waiting = append(waiting, b)
			} else if !yield(b.declared) {
				return
			}
		}
		flush()
	}
}

// besides reports whether two bindings have both ends in common.
func (b *binding[Q]) besides(other *binding[Q]) bool {
	return b.declared.Source == other.declared.Source && b.declared.DestinationKind == other.declared.DestinationKind &&
		b.declared.Destination == other.declared.Destination
}

// place orders bindings by what never changes of them: source, kind, destination, key, arguments.
func (b *binding[Q]) place(other *binding[Q]) int {
	if c := cmp.Compare(b.declared.Source, other.declared.Source); c != 0 {
		return c
	}
	return b.identity().compare(other.identity())
}
