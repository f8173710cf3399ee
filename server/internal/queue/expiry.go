package queue

import "github.com/millrace-mq/millrace/index"

// deadline returns when a message expires (TTL-01), or 0 for never. The TTL of a scheduled message counts from its due time.
func (q *Queue) deadline(m *Message) int64 {
	if q.stream != nil { // STR-09
		return 0
	}
	return q.rules.deadline(m, q)
}

// deadline is [Queue.deadline] under these rules. q has the earlier TTLs; it is nil if the queue is yet to be declared.
func (r *Rules) deadline(m *Message, q *Queue) int64 {
	switch r.Holds {
	case ForLater:
		return max(m.Time+m.Delay+1, 1) // Time was truncated to ms; round up so that it is never early
	case ForHistory, ForClientState, ForKeys, ForBranches:
		return 0
	}
	wait := m.Expiration
	if r.TTL >= 0 {
		if ttl := q.EarlierTTLs().of(m.LSN, r.TTL); outlasts(wait, ttl) {
			wait = ttl
		}
	}
	if wait < 0 {
		return 0
	}
	return max(max(m.Time, m.Due)+wait, 1)
}

// expire dead-letters, parks or drops the ready messages whose TTL has passed, within the turn's budget.
func (q *Queue) expire(now int64) {
	if q.rules.Holds == ForLater {
		if at, ok := q.lanes.base.NextDeadline(); ok && at <= now { // without priorities
			q.deadLetters().addDue()
		}
		return
	}
	if q.expiryPaused() {
		return
	}
	if q.grace != nil {
		now = q.grace.earliestDeadline(now) - 1
	}
	for l := range q.lanes.each {
		for at, ok := l.NextDeadline(); ok && at <= now; {
			if q.letters.full() || !q.spendBudget() {
				return
			}
			var e index.Entry
			if e, ok = l.Due(now); ok {
				q.die(l.entry(&e), CauseExpired, nil)
				if l.due != nil {
					q.waits.admitDue() // the next may have expired too
				}
			}
		}
	}
}

// expiryPaused reports whether no message may expire: deadlines are out of date, a consumer waits for a gate or a sync, or a
// seek is being logged.
func (q *Queue) expiryPaused() bool { return q.syncing || q.allExpiryPaused() }

// expiryPausedFor is expiryPaused for a message whose turn has come. One that was delivered before has not waited for its sync.
func (q *Queue) expiryPausedFor(e *index.Entry) bool {
	return q.syncing && !e.Redelivered || q.allExpiryPaused()
}

func (q *Queue) allExpiryPaused() bool {
	return q.gated || q.seeking == Frozen || q.retiming.Load().pausesExpiry()
}
