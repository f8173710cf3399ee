package router

import "math"

// UnlinkQueue is RemoveQueue for a queue that may have very many bindings: nothing is routed to it any more and none of them is
// listed, but only so many are removed, the rest is left to Sweep. So the lock is held for a moment only.
func (r *Router[Q]) UnlinkQueue(name string, most int) {
	v, ok := r.queues[name]
	if !ok {
		return
	}
	delete(r.queues, name)
	r.listed.queues.remove(name)
	r.unlink(v)
	r.Sweep(most)
}

// UnlinkExchange is Delete, likewise.
func (r *Router[Q]) UnlinkExchange(name string, most int) error {
	x, err := r.changeable(name)
	if err != nil {
		return err
	}
	r.unlinkExchange(x)
	r.Sweep(most)
	return nil
}

func (r *Router[Q]) unlinkExchange(x *exchange[Q]) {
	delete(r.exchanges, x.declared.Name)
	r.listed.exchanges.remove(x.declared.Name)
	r.footprint = r.footprint.Minus(x.declared.Footprint())
	x.reportDeletion()
	r.unlink(&x.vertex)
}

// Chooses reports whether an exchange sends a message to some of its bindings that could take it: they must not be
// unlinked ones.
func (e *Exchange) Chooses() bool {
	switch routesAs(e.Type, e.Arguments) {
	case Direct, Fanout, Topic, Headers, FederationUpstream, RecentHistory, Selector, JMSTopic:
		return false
	}
	return true
}

// unlink puts away a vertex that is off its map. Exchanges that choose lose their bindings to it at once, and an auto-delete
// exchange goes with its last one (EXCH-10).
func (r *Router[Q]) unlink(v *vertex[Q]) {
	r.unlinked = append(r.unlinked, v)
	heeded := v.heeded
	for i := len(v.incoming) - 1; i >= 0 && heeded > 0; i-- {
		b := v.incoming[i]
		x := b.source
		if !x.heedsUnlinked() {
			continue
		}
		heeded--
		if x.chooses {
			r.removeBinding(b, &removal[Q]{})
			continue
		}
		if x.live--; x.live == 0 && r.exchanges[x.declared.Name] == x {
			r.unlinkExchange(x)
		}
	}
	r.changed()
	v.unlinkedAt.Store(r.Generation())
}

// Unswept reports whether there is something for Sweep.
func (r *Router[Q]) Unswept() bool { return len(r.unlinked) > 0 }

// Sweep removes so many of the bindings that UnlinkQueue and UnlinkExchange have left. It reports whether there are more.
func (r *Router[Q]) Sweep(most int) (more bool) {
	if !r.Unswept() {
		return false
	}
	defer r.changed() // a long routing that lets go of the lock must not go on in what is removed here
	for len(r.unlinked) > 0 {
		last := len(r.unlinked) - 1
		v := r.unlinked[last]
		if most -= r.takeApart(v, most); most <= 0 {
			return true
		}
		r.ids.give(v.self.id)
		r.unlinked[last] = nil
		r.unlinked = r.unlinked[:last]
	}
	return false
}

// takeApart removes at most so many bindings of an unlinked vertex, and returns how many.
func (r *Router[Q]) takeApart(v *vertex[Q], most int) (removed int) {
	var out removal[Q]
	for ; len(v.incoming) > 0 && removed < most; removed++ {
		r.removeBinding(v.incoming[len(v.incoming)-1], &out)
	}
	if x := v.self.exchange; x != nil {
		for _, b := range x.bindings {
			if removed == most {
				break
			}
			r.removeBinding(b, &out)
			removed++
		}
	}
	return removed
}

// linked reports whether both ends of a binding were there as of a generation of the router.
func (b *binding[Q]) linked(generation uint64) bool {
	return b.destination.linked(generation) && b.source.linked(generation)
}

func (v *vertex[Q]) linked(generation uint64) bool {
	at := v.unlinkedAt.Load()
	return at == 0 || at > generation
}

// now is the generation for which what is unlinked is gone.
const now = math.MaxUint64
