package queue

import "github.com/millrace-mq/millrace/segment"

// These methods serve a replay or a follower, where only the log changes a queue.

// Keeps reports whether the message in record lsn outlasts a restart in the queue.
func (q *Queue) Keeps(lsn segment.LSN, transient bool) bool {
	return q.Durable && (!transient || q.keepsTransient(lsn))
}

// keepsTransient reports whether the transient message in record lsn makes a persistent entry.
func (q *Queue) keepsTransient(lsn segment.LSN) bool {
	if holds := q.rules.Holds; holds != ForConsumers {
		return holds == ForLater || holds == ForClientState
	}
	return q.replicated || q.Durable && q.agenda.KeepsTransient != nil && q.agenda.KeepsTransient(&q.Declaration, lsn)
}

// DropTransient removes the messages that do not outlast a restart. None may be in flight.
func (q *Queue) DropTransient() {
	if !q.Durable {
		q.Settled(1, EveryRecord)
	}
	for l := range q.lanes.each {
		l.Recover(true)
	}
}

// Restarted applies the start record lsn: transient messages are gone, those up to the horizon are marked as redelivered, and the horizon
// covers no later message until the log raises it.
func (q *Queue) Restarted(lsn segment.LSN) {
	q.DropTransient()
	if q.Durable && q.stream == nil {
		q.horizon.restarted(lsn)
	}
}

// Dismiss clears the dispatch list without dispatching. The list would otherwise keep deleted queues in memory.
func (a *Agenda) Dismiss() {
	for _, q := range a.dispatch {
		q.scheduled = false
	}
	clear(a.dispatch)
	a.dispatch, a.woken = a.dispatch[:0], 0
}
