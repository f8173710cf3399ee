package queue

import "github.com/millrace-mq/millrace/segment"

// A client can move a message within the broker by publishing it and naming its delivery. The publish then borrows the entry from the
// session that holds it, which may belong to another connection. The delivery stays there and keeps its credit, but settling it has no
// effect on the queue any more.

// Lend gives away the entry of a delivery until [Accepted.Remove] or [Session.Regain]. It reports false if the session does not have it.
func (s *Session) Lend(tag Tag) (a Accepted, ok bool) {
	s.held.one(tag, false, func(u *unsettled) {
		if ok = !u.returned && !u.queue.deleted; ok {
			a, u.returned = Accepted{Queue: u.queue, By: s.refOf(u.queue, u.consumer), entry: u.entry}, true
		}
	})
	return a, ok
}

// Regain undoes Lend. If the session no longer holds the delivery, the entry returns to its queue as it was.
func (s *Session) Regain(tag Tag, a *Accepted) {
	if !s.held.one(tag, false, func(u *unsettled) { u.returned = false }) {
		a.Queue.putBack(a.entry, false)
	}
}

// Remove removes a lent entry, after the log has taken its move. The session counts the acknowledgement when it comes.
func (a *Accepted) Remove() { a.Queue.removeLogged(a.entry, segment.RemovedAcked) }
