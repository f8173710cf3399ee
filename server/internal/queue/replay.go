package queue

import "github.com/millrace-mq/millrace/segment"

// These methods serve a replay or a follower, where only the log changes a queue.

// Keeps reports whether a message with this delivery mode outlasts a restart in the queue.
func (q *Queue) Keeps(transient bool) bool { return q.Durable && !q.takesAsTransient(transient) }

// takesAsTransient reports whether a message makes a transient entry. Some queues keep every message, whatever its publisher says.
func (q *Queue) takesAsTransient(transient bool) bool {
	return transient && !q.replicated && q.rules.Holds != ForLater && q.rules.Holds != ForClientState
}

// DropTransient removes the messages that do not outlast a restart. None may be in flight.
func (q *Queue) DropTransient() {
	if !q.Durable {
		q.Settled(1, lastLSN)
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
