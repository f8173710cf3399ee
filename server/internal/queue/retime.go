package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A changed TTL also applies to the messages already in the queue (POL-04). Their deadlines are recomputed from their arrival times, which
// only the log has. The TTL updater reads those in batches, between NextUntimed and Enter.

// retiming is the progress of that update.
type retiming struct {
	lanes []retimedLane // remaining, the current one first
	// pausesExpiry is set if old deadlines may be too early. An expired message may then be delivered, but no live one is dropped.
	pausesExpiry bool
}

type retimedLane struct {
	lane *lane
	done segment.LSN // deadlines up to here are updated
	last segment.LSN // later messages arrived under the new TTL
}

// Entered has the fields of Message that determine its deadline.
type Entered struct {
	LSN                   segment.LSN
	Time, Expiration, Due int64
}

// retime starts to recompute all deadlines. tooEarly is set if the old ones may be too early.
func (q *Queue) retime(tooEarly bool) {
	if q.retiming != nil {
		tooEarly = tooEarly || q.retiming.pausesExpiry
	}
	r := &retiming{pausesExpiry: tooEarly}
	for l := range q.lanes.each {
		if _, ok := l.Head(); ok {
			r.lanes = append(r.lanes, retimedLane{lane: l, last: l.Last()})
		}
	}
	if len(r.lanes) == 0 {
		q.endRetiming()
		return
	}
	if q.retiming == nil {
		q.agenda.untimed = append(q.agenda.untimed, q)
	}
	q.retiming = r
	q.untimed.Store(true)
}

func (q *Queue) endRetiming() {
	q.retiming = nil
	q.untimed.Store(false)
	q.agenda.schedule(q) // messages may have expired meanwhile
}

// Retime restarts a TTL update that a crash interrupted.
func (q *Queue) Retime() { q.retime(true) }

// Untimed reports whether a TTL update is unfinished. The append lock suffices.
func (q *Queue) Untimed() bool { return q.untimed.Load() }

// expiryPaused reports whether no message may expire: deadlines are out of date, a consumer waits for a gate or a sync, or a
// seek is being logged.
func (q *Queue) expiryPaused() bool { return q.syncing || q.allExpiryPaused() }

// expiryPausedFor is expiryPaused for a message whose turn has come. One that was delivered before has not waited for its sync.
func (q *Queue) expiryPausedFor(e *index.Entry) bool {
	return q.syncing && !e.Redelivered || q.allExpiryPaused()
}

func (q *Queue) allExpiryPaused() bool {
	return q.gated || q.seeking == Frozen || q.retiming != nil && q.retiming.pausesExpiry
}

// NextUntimed appends the next messages whose deadlines must be updated, or none if the update is complete.
func (q *Queue) NextUntimed(dst []segment.LSN) []segment.LSN {
	for q.retiming != nil {
		if q.deleted || len(q.retiming.lanes) == 0 {
			q.endRetiming()
			break
		}
		l, before := &q.retiming.lanes[0], len(dst)
		if l.done < l.last {
			if dst = l.lane.Live(dst, l.done); len(dst) > before {
				l.done = dst[len(dst)-1]
				return dst
			}
		}
		q.retiming.lanes = q.retiming.lanes[1:]
	}
	return dst
}

// Enter updates the deadlines of the last batch from NextUntimed. entered is sorted by LSN, and may omit unreadable messages.
func (q *Queue) Enter(entered []Entered) {
	if q.deleted || q.retiming == nil || len(q.retiming.lanes) == 0 {
		return
	}
	lsns, deadlines := make([]segment.LSN, len(entered)), make([]int64, len(entered))
	for i := range entered {
		e := &entered[i]
		lsns[i], deadlines[i] = e.LSN, q.deadline(&Message{Time: q.restores.Renewal().start(e), Expiration: e.Expiration, Due: e.Due})
	}
	q.retiming.lanes[0].lane.Retime(lsns, deadlines)
	q.agenda.schedule(q)
}

// TakeUntimed returns a queue with an unfinished TTL update, or nil. It returns the same queue until that update is complete.
func (a *Agenda) TakeUntimed() *Queue {
	for len(a.untimed) > 0 {
		if q := a.untimed[0]; q.retiming != nil {
			return q
		}
		takeFirst(&a.untimed)
	}
	return nil
}

// HasUntimed reports whether TakeUntimed would return a queue.
func (a *Agenda) HasUntimed() bool { return len(a.untimed) > 0 }
