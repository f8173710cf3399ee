package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// An erased message leaves its queue at once, unless it is in flight. Then a consumer, a transaction or a worker still has its entry, so the
// queue flags it and removes it when it returns. A stream keeps the entry, so that its offsets do not change; the sender skips it.

// Erase removes an erased message, if the queue has it. It reports false if the message is still in flight.
func (q *Queue) Erase(lsn segment.LSN) (gone bool) {
	l, e, state := q.lanes.lookup(lsn)
	switch {
	case l == nil || q.deleted || q.stream != nil:
		return true
	case state == index.StateTaken:
		q.erased.add(lsn)
		return false
	}
	q.waits.retractDue(l)
	q.remove(l.entry(&e), segment.RemovedErased, nil)
	q.agenda.schedule(q) // it may have held back its group
	return true
}

// dropIfErased is called for an entry that returns from flight, and reports whether it has removed it.
func (q *Queue) dropIfErased(e entry) bool {
	found := q.erased.has(e.lsn)
	if found {
		q.remove(e, segment.RemovedErased, nil)
	}
	return found
}

// SettleErased ends a delivery that was not sent, because its message has been erased.
func (s *Session) SettleErased(tag Tag) {
	s.unacked.one(tag, false, func(u *unsettled) {
		if !u.returned {
			u.queue.remove(u.entry, segment.RemovedErased, nil)
			u.returned = true // so that only the credit changes
		}
		s.settle(u, Lost, &unlogged)
	})
	s.unacked.trim()
}

// Erased removes a dead message that has been erased, instead of carrying it on.
func (d *Death) Erased() {
	if !d.Copied {
		d.Queue.remove(d.entry, segment.RemovedErased, nil)
	}
}
