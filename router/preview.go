package router

import "slices"

// Preview finds the exchanges that a sequence of removals would delete, including auto-delete ones. It does not change the router.
type Preview[Q comparable] struct {
	// Deleted names the exchanges that the removals so far would delete.
	Deleted []string

	router  *Router[Q]
	lost    map[*exchange[Q]]int // bindings of each source
	unbound map[*binding[Q]]bool
}

// Preview begins a preview, which is valid until the router changes.
func (r *Router[Q]) Preview() *Preview[Q] {
	return &Preview[Q]{router: r, lost: make(map[*exchange[Q]]int), unbound: make(map[*binding[Q]]bool)}
}

// Unbind previews [Router.Unbind].
func (p *Preview[Q]) Unbind(b Binding) {
	if p.router.HasBinding(b) {
		p.unbind(p.router.exchanges[b.Source].binding(b.identity()))
	}
}

// RemoveQueue previews [Router.RemoveQueue].
func (p *Preview[Q]) RemoveQueue(name string) {
	if v, ok := p.router.queues[name]; ok && v.heeded > 0 {
		p.unbind(v.incoming...)
	}
}

// Delete previews [Router.Delete].
func (p *Preview[Q]) Delete(name string) {
	if x, ok := p.router.exchanges[name]; ok && !slices.Contains(p.Deleted, name) {
		p.Deleted = append(p.Deleted, name)
		p.unbind(x.incoming...)
	}
}

func (p *Preview[Q]) unbind(bindings ...*binding[Q]) {
	for _, b := range bindings {
		x := b.source
		if !x.declared.AutoDelete || p.unbound[b] || !b.linked(now) {
			continue
		}
		p.unbound[b] = true
		if p.lost[x]++; p.lost[x] == x.live {
			p.Delete(x.declared.Name)
		}
	}
}
