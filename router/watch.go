package router

import "slices"

// Watcher follows the bindings from one exchange. A suspended binding counts as removed. The methods are called with the owner's write
// lock held, so they must be quick and must not call the router.
type Watcher interface {
	// Changed reports a binding that was added or removed. The bindings of an unlinked destination are reported when they are swept.
	Changed(b Binding, added bool)
	// Deleted reports that the exchange is gone. It is the last call.
	Deleted()
}

// Watch returns the present bindings from an exchange, in no order, and reports all later changes to w until stop is called. Watch and
// stop need the write lock. The error is NoExchange.
func (r *Router[Q]) Watch(exchange string, w Watcher) (present []Binding, stop func(), err error) {
	x, err := r.find(exchange)
	if err != nil {
		return nil, nil, err
	}
	present = make([]Binding, 0, len(x.bindings))
	for _, b := range x.bindings {
		if !b.declared.Suspended {
			present = append(present, b.declared)
		}
	}
	x.watchers = append(x.watchers, w)
	return present, func() { x.watchers = slices.DeleteFunc(x.watchers, func(other Watcher) bool { return other == w }) }, nil
}

// Criteria returns a text that is equal for two bindings if and only if their keys and arguments are.
func (b *Binding) Criteria() string { return string(appendText(nil, b.Key)) + canonical(b.Arguments) }

func (x *exchange[Q]) reportChange(b *binding[Q], added bool) {
	if b.declared.Suspended {
		return
	}
	for _, w := range x.watchers {
		w.Changed(b.declared, added)
	}
}

func (x *exchange[Q]) reportDeletion() {
	for _, w := range x.watchers {
		w.Deleted()
	}
	x.watchers = nil
}
