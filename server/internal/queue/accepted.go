package queue

import (
	"errors"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A branch of a distributed transaction outlives its sessions, and once it is prepared, the process too. The deliveries that it
// acknowledges therefore leave their sessions. They stay in flight in their queues, where no rule and no operator touches them.

// ErrTakenBack reports that a delivery cannot be accepted because it has been requeued.
var ErrTakenBack = errors.New("the delivery has gone back to its queue")

// Accepted is an entry that a branch has acknowledged. It is in flight until Finish or Return.
type Accepted struct {
	Queue *Queue
	// By is the consumer that had it, or nil.
	By *ConsumerRef

	entry    entry
	protocol Protocol
}

// Accept takes a delivery away from the session and gives its credit back. The Queue of the result is nil for a delivery that does not
// remove its message, such as that of a stream. Errors are ErrUnknownTag and ErrTakenBack.
func (s *Session) Accept(tag Tag) (a Accepted, err error) {
	s.Reclaim(tag)
	if s.TakenBack(tag) {
		_ = s.Settle(tag, false, Untouched) // not an ack, because the branch cannot commit
		return a, ErrTakenBack
	}
	if !s.unacked.one(tag, false, func(u *unsettled) {
		if u.returned {
			s.settle(u, Acked, &unlogged)
			return
		}
		a = Accepted{Queue: u.queue, By: s.refOf(u.queue, u.consumer), entry: u.entry, protocol: s.Protocol}
		u.returned = true // so that only the credit changes
		s.settle(u, Returned, &unlogged)
	}) {
		return a, ErrUnknownTag
	}
	s.unacked.trim()
	return a, err
}

// AcceptAgain takes a message for the branch that had it before a restart. It reports false if the queue does not have the message, or
// cannot read its index: see [Queue.Err].
func (q *Queue) AcceptAgain(lsn segment.LSN) (Accepted, bool) {
	l, e, state := q.lanes.lookup(lsn)
	if l == nil || state == index.StateTaken {
		return Accepted{}, false
	}
	q.stats.changing()
	l.take(e.Position, state)
	return Accepted{Queue: q, entry: l.entry(&e)}, true
}

// AcceptedOfDeleted returns an entry of a queue that was deleted before a restart.
func AcceptedOfDeleted(id segment.QueueID, lsn segment.LSN) Accepted {
	return Accepted{Queue: &Queue{Declaration: Declaration{ID: id}, deleted: true}, entry: entry{lsn: lsn}}
}

// DeletedQueue stands in for a queue that was deleted before a restart, on the route of a held message.
func DeletedQueue(id segment.QueueID, agenda *Agenda) *Queue {
	q := &Queue{Declaration: Declaration{ID: id, Durable: true}, agenda: agenda, rules: &NoRules, deleted: true}
	q.stats, q.usage, q.limits = newStats(q), Usage{q: q}, Limits{q: q}
	return q
}

// LSN returns the message's record.
func (a *Accepted) LSN() segment.LSN { return a.entry.lsn }

// Logged reports whether the caller's batch must say that the entry was acknowledged: it would come back with a restart, or with the undo
// of its queue's deletion. The journal logs the others, so that they cost no sync.
func (a *Accepted) Logged() bool { return a.Queue.deleted || a.Queue.Durable && !a.entry.transient }

// Finish removes the entry, after the log has taken the commit.
func (a *Accepted) Finish() {
	if q := a.Queue; !q.deleted {
		q.stats.countAckedBy(a.protocol)
		a.Remove()
	}
}

// Return puts the entry back, with the outcome Failed or Interrupted.
func (a *Accepted) Return(o Outcome) {
	a.Queue.requeue(&unsettled{queue: a.Queue, entry: a.entry}, o, a.By, &unlogged)
}

// A client can move a message within the broker by publishing it and naming its delivery. The publish then borrows the entry from the
// session that holds it, which may belong to another connection. The delivery stays there and keeps its credit, but settling it has no
// effect on the queue any more.

// Lend lends a delivery's entry to a publish until [Accepted.Remove] or [Session.Regain]. It reports false if the session does not hold the
// delivery.
func (s *Session) Lend(tag Tag) (a Accepted, ok bool) {
	s.unacked.one(tag, false, func(u *unsettled) {
		if ok = !u.returned && !u.queue.deleted; ok {
			a, u.returned = Accepted{Queue: u.queue, By: s.refOf(u.queue, u.consumer), entry: u.entry}, true
		}
	})
	return a, ok
}

// Regain undoes Lend. If the session no longer holds the delivery, the entry returns to its queue as it was.
func (s *Session) Regain(tag Tag, a *Accepted) {
	if !s.unacked.one(tag, false, func(u *unsettled) { u.returned = false }) {
		a.Queue.putBack(a.entry, false)
	}
}

// Remove removes a lent entry, after the log has taken its move. The session counts the acknowledgement when it comes.
func (a *Accepted) Remove() {
	if a.Logged() {
		a.Queue.removeLogged(a.entry, segment.RemovedAcked)
	} else {
		a.Queue.remove(a.entry, segment.RemovedAcked, a.By)
	}
}
