package model

import "slices"

// NewTenant returns the identity of a user who is no administrator, and who has declared nothing yet.
func (b *Broker) NewTenant() Seq { return b.next() }

// DeclareExchangeAs is DeclareExchange by a tenant.
func (h *Host) DeclareExchangeAs(tenant Seq, name string, x Exchange) {
	h.DeclareExchange(name, x)
	h.tenants[name] = tenant
}

// succeeds reports whether an object that now has declared may take the place of one that before has declared. 0 is Admin.
func succeeds(now, before Seq) bool { return now == 0 || now == before }

// inherits reports whether a queue may have a message that names it, as the default exchange's key or as a dead letter's origin.
func (q *Queue) inherits(m *Message) bool {
	if q.Tenant == 0 || q.declared < m.Seq {
		return true
	}
	h := q.host
	var meant *Queue
	for _, l := range h.losses {
		if l.Kind == Deletion && l.Queue.Name == q.Name && (meant == nil || l.Queue.declared < m.Seq) {
			meant = l.Queue
			h.unspecifiedIf(!h.broker.Remembers(l.seq), "the history may not have a deleted queue")
		}
	}
	return meant == nil || slices.Contains(q.lineage, meant.declared) || succeeds(q.Tenant, meant.Tenant)
}

// bindsAgain reports whether an undo without force makes a binding of a deleted queue again.
func (l *Loss) bindsAgain(h *Host, b Binding) bool {
	return h.declared[b.Source] < l.seq || succeeds(h.tenants[b.Source], l.Queue.Tenant)
}
