package state

import (
	"cmp"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A transaction's message is routed when it is published, so its queue may be deleted before the commit. If the deletion has been
// undone by then, the message goes to the restored queue. Otherwise its record names the deleted queue, where undo and rescue find it.

// Successors finds the queues that continue deleted ones.
type Successors struct {
	host *Host // immutable

	byID     sync.Map // segment.QueueID to *queue.Queue
	warnedAt int64    // guarded by the state lock
}

// warningPause is the least time between two warnings of a kind about one virtual host, in ms.
const warningPause = 60_000

// replace notes the predecessors that a queue is about to get.
func (s *Successors) replace(q *queue.Queue, predecessors []segment.QueueID) {
	for _, id := range q.Restores().Predecessors() {
		s.byID.CompareAndDelete(id, q)
	}
	for _, id := range predecessors {
		s.byID.Store(id, q)
	}
}

// Of returns the queue that continues a deleted one, or nil.
func (s *Successors) Of(deleted segment.QueueID) *queue.Queue {
	next, _ := s.byID.Load(deleted)
	q, _ := next.(*queue.Queue)
	return q
}

// ofLocked returns the queue that continues q, or else q. The state lock is held.
func (s *Successors) ofLocked(q *queue.Queue) *queue.Queue {
	if q.Deleted() {
		return cmp.Or(s.Of(q.ID), q)
	}
	return q
}

// ofAllLocked returns a copy of queues with the successors in place of deleted ones. The state lock is held.
func (s *Successors) ofAllLocked(queues []*queue.Queue) []*queue.Queue {
	current := make([]*queue.Queue, len(queues))
	for i, q := range queues {
		current[i] = s.ofLocked(q)
	}
	return current
}

// currentLocked is the route with the successors in place of deleted queues. The state lock is held.
func (r *Route) currentLocked(h *Host) *Route {
	if !slices.ContainsFunc(r.Queues, (*queue.Queue).Deleted) {
		return r
	}
	current := h.routeByPurpose(h.Successors.ofAllLocked(r.Queues))
	current.filters = slices.Clone(r.filters)
	for i := range current.filters {
		current.filters[i].behind = h.Successors.ofAllLocked(r.filters[i].behind)
	}
	return current
}

// Redirect replaces the deleted queues of a transaction's messages by their successors. Call it at the commit, before Refused.
func (b *Batch) Redirect(h *Host) {
	h.LockQueues()
	redirected := false
	for i := range b.publishes {
		if p := &b.publishes[i]; slices.ContainsFunc(p.queues, (*queue.Queue).Deleted) {
			p.queues, redirected = h.Successors.ofAllLocked(p.queues), true
			h.Successors.warnOfDeletedLocked(p.queues)
		}
	}
	for i := 0; redirected && i < b.stagedClaims(); i++ {
		c := &b.claims.staged[i]
		c.scope, c.guards = h.Successors.ofLocked(c.scope), h.Successors.ofAllLocked(c.guards)
	}
	h.UnlockQuiet()
	if redirected {
		b.rewrite(h, b.Count())
	}
}

// StrandedLocked reports whether every queue of the batch's message at a place has been deleted. The state lock is held.
func (b *Batch) StrandedLocked(place int) bool {
	if b.HasDuplicates() && b.claims.dropped[int32(place)] != nil { // a queue has its original
		return false
	}
	return !slices.ContainsFunc(b.publishes[place].queues, func(q *queue.Queue) bool {
		return !q.Deleted() && q.Rules().Holds != queue.ForHistory
	})
}

// warnOfDeletedLocked tells the operator if a committed message misses a durable queue. The state lock is held.
func (s *Successors) warnOfDeletedLocked(queues []*queue.Queue) {
	i := slices.IndexFunc(queues, func(q *queue.Queue) bool { return q.Deleted() && q.Durable })
	if i < 0 {
		return
	}
	now := s.host.of.cfg.Now()
	for _, q := range queues[i:] {
		if q.Deleted() && q.Durable && q.Rules().Holds == queue.ForConsumers {
			s.host.missed.add(MissedQueue{q.ID, q.Name, now})
		}
	}
	if now-s.warnedAt >= warningPause {
		s.warnedAt = now
		s.host.of.cfg.Logger.Warn("a transaction was committed after its queue was deleted; use 'millrace undo', or declare the queue and use 'millrace rescue'",
			"vhost", s.host.Name, "queue", queues[i].Name, "queue_id", queues[i].ID)
	}
}
