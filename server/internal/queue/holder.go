package queue

// Holder is a session that has temporary exclusive use of queues. Unlike [Declaration.Exclusive], that is not part of a declaration: it is
// not logged, and the queue may outlive it. A held queue is in use, so it neither expires nor is auto-deleted.
type Holder struct {
	// Owner is the session's connection.
	Owner Owner
}

// Hold gives the queue to a holder, and reports whether the holder has it. It fails if the queue has consumers or another owner.
func (q *Queue) Hold(h *Holder) bool {
	if q.Holder() == nil && q.consumers.len() == 0 && !q.Excludes(h.Owner) {
		q.holder.Store(h)
		q.agenda.setTimer(q)
	}
	return q.Holder() == h
}

// EndHold ends a hold. The queue's expiry counts from now, in ms.
func (q *Queue) EndHold(now int64) {
	q.holder.Store(nil)
	q.Use(now)
}

// Holder returns the queue's holder, or nil. It needs no lock.
func (q *Queue) Holder() *Holder { return q.holder.Load() }

// ExclusiveTo returns the connection that has the queue to itself, or nil. It needs no lock.
func (q *Queue) ExclusiveTo() Owner {
	if h := q.Holder(); h != nil {
		return h.Owner
	}
	return q.Owner
}

// Excludes reports whether another connection than o has the queue to itself. It needs no lock.
func (q *Queue) Excludes(o Owner) bool {
	h := q.Holder()
	return q.Exclusive && q.Owner != o || h != nil && h.Owner != o
}

// Unused reports whether the queue has neither consumers nor a holder.
func (q *Queue) Unused() bool { return q.consumers.len() == 0 && q.Holder() == nil }

// ConsumedOnlyBy reports whether the queue has an exclusive consumer on a connection.
func (q *Queue) ConsumedOnlyBy(o Outlet) bool {
	return q.exclusive != nil && q.exclusive.Session.outlet == o
}
