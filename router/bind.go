package router

// CheckBind tells whether Bind would succeed, and whether the binding is there already.
func (r *Router[Q]) CheckBind(b Binding) (exists bool, err error) {
	x, _, err := r.ends(&b)
	if err != nil {
		return false, err
	}
	if x.binding(b.identity()) != nil {
		return true, nil
	}
	return false, x.check(&b)
}

// Bind adds a binding. If the binding exists, Bind replaces it only when b.Suspended differs (EXCH-20). A missing source is reported before
// a missing destination (EXCH-21).
func (r *Router[Q]) Bind(b Binding) (added bool, err error) {
	x, destination, err := r.ends(&b)
	if err != nil {
		return false, err
	}
	arguments := r.arguments.of(b.Arguments)
	old := x.bindings[identity{b.DestinationKind, b.Destination, b.Key, arguments.canonical}]
	if old != nil && old.destination.linked(now) && old.declared.Suspended == b.Suspended {
		r.arguments = argumentsCache{}
		return false, nil
	}
	b.Source = x.declared.Name // share the string
	made := &binding[Q]{declared: b, arguments: arguments.canonical, source: x, destination: destination}
	if err := x.check(&made.declared); err != nil {
		r.arguments = argumentsCache{}
		return false, err
	}
	x.live++        // first, or an auto-delete source would go with the old binding
	if old != nil { // it is replaced, or leads to an unlinked queue or exchange of the same name
		r.removeBinding(old, &removal[Q]{})
	}
	x.bindings[made.identity()] = made
	destination.attach(made)
	r.match(made, arguments.footprint)
	r.listed.bindings.set(made, struct{}{})
	x.reportChange(made, true)
	r.changed()
	return true, nil
}

// ends finds what a binding would join.
func (r *Router[Q]) ends(b *Binding) (*exchange[Q], *vertex[Q], error) {
	if b.touchesDefault() {
		return nil, nil, ErrDefaultExchange
	}
	x, err := r.find(b.Source)
	if err != nil {
		return nil, nil, err
	}
	if b.DestinationKind == ToExchange {
		destination, err := r.find(b.Destination)
		if err != nil {
			return nil, nil, err
		}
		return x, &destination.vertex, nil
	}
	destination, ok := r.queues[b.Destination]
	if !ok {
		return nil, nil, NoQueue{Name: b.Destination}
	}
	return x, destination, nil
}

// HasBinding tells whether the very binding is there.
func (r *Router[Q]) HasBinding(b Binding) bool { return r.lookUp(&b) != nil }

// IsSuspended reports whether the very binding is there and is suspended.
func (r *Router[Q]) IsSuspended(b Binding) bool {
	found := r.lookUp(&b)
	return found != nil && found.declared.Suspended
}

func (r *Router[Q]) lookUp(b *Binding) *binding[Q] {
	if x, ok := r.exchanges[b.Source]; ok {
		return x.binding(b.identity())
	}
	return nil
}

// binding finds a binding whose destination is still there.
func (x *exchange[Q]) binding(id identity) *binding[Q] {
	if b := x.bindings[id]; b != nil && b.destination.linked(now) {
		return b
	}
	return nil
}

// Unbind removes a binding, and the source with it when that was an auto-delete exchange's last. A
// binding that is not there, or whose ends are not, is no error (EXCH-22): nothing is removed.
func (r *Router[Q]) Unbind(b Binding) (Removed, error) {
	if b.touchesDefault() {
		return Removed{}, ErrDefaultExchange
	}
	x, ok := r.exchanges[b.Source]
	if !ok {
		return Removed{}, nil
	}
	found := x.binding(b.identity())
	if found == nil {
		return Removed{}, nil
	}
	var out removal[Q]
	r.removeBinding(found, &out)
	r.changed()
	return out.report(0), nil
}
