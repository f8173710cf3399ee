package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A delivery that has timed out is late. Its message is back in the queue, but the client still has it and may settle it. Until then the
// consumer gets nothing, because further deliveries would only wait behind the late ones and time out too.
//
// A late ack still removes the message. Otherwise a message that takes longer than the timeout would be processed for ever. If another
// consumer has the message by then, that one decides, unless it times out too.

// timeOut returns an overdue delivery to its queue.
func (s *Session) timeOut(u *unsettled) {
	if u.returned {
		return
	}
	o := s.judge(u, timedOut)
	if u.returned, u.late = true, true; u.consumer != nil {
		u.consumer.late++
	}
	u.queue.requeue(u, o, s.refOf(u.queue, u.consumer), &unlogged)
}

// settleLate prepares a late delivery for its outcome.
func (u *unsettled) settleLate(o Outcome) {
	if (o == Acked || o == Rejected) && u.reclaim() {
		return
	}
	u.endLateness()
	if q := u.queue; o == Acked && u.state() == index.StateTaken {
		if q.ackedLate == nil {
			q.ackedLate = make(map[segment.LSN]bool)
		}
		q.ackedLate[u.entry.lsn] = true
	}
}

// Reclaim takes the message of a late delivery from its queue again, unless another consumer has it. A transaction can then settle it.
func (s *Session) Reclaim(tag Tag) {
	s.held.one(tag, false, func(u *unsettled) { u.reclaim() })
}

// reclaimable reports whether the delivery is late, and its message waits for another delivery.
func (u *unsettled) reclaimable() bool {
	return u.late && u.state()&(index.StateReady|index.StateDue|index.StatesRetrying) != 0
}

func (u *unsettled) reclaim() bool {
	if !u.reclaimable() {
		return false
	}
	q, state := u.queue, u.state()
	q.stats.changing()
	q.lanes.of(u.entry.level).take(u.entry.position, state)
	q.agenda.schedule(q) // a due message may have its turn now
	u.returned = false
	u.endLateness()
	return true
}

// state returns the state of a late delivery's message. It is 0 if the message has left, or must not be touched now.
func (u *unsettled) state() index.States {
	if q := u.queue; !q.deleted && q.seeking == NotSeeking {
		if e, state := q.lanes.of(u.entry.level).Lookup(u.entry.lsn); e.Position == u.entry.position {
			return state
		}
	}
	return 0
}

func (u *unsettled) endLateness() {
	if u.late = false; u.consumer != nil {
		u.consumer.late--
	}
}

// replaceLateActive lets another consumer take over from a single active one whose deliveries have all timed out.
func (cs *consumerSet) replaceLateActive() {
	for c := range cs.each {
		if former := cs.active; !c.Late() {
			cs.active = c
			former.reportActivity()
			c.reportActivity()
			return
		}
	}
}

// forgetLateAck is called for an entry that leaves the queue.
func (q *Queue) forgetLateAck(lsn segment.LSN) {
	if delete(q.ackedLate, lsn); len(q.ackedLate) == 0 {
		q.ackedLate = nil
	}
}
