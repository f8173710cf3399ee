package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A message waits if it is scheduled for later, is to be retried, or is parked. It stays at its place in the index, and is neither ready nor
// unsettled. Its wait is in the log: in its own record if it is scheduled, and otherwise in a settle record. The end of a wait is not
// logged, because it follows from the time.
//
// A retried message is ready again at its old place. A scheduled one takes its turn by its due time: see due.go.

// Waiting counts the messages of a queue that wait.
type Waiting struct {
	Scheduled, Retrying, Parked int
	BlockedGroups               int   // groups that a retry holds back
	Bytes                       int64 // of the messages' bodies
}

// Total returns the number of messages that wait.
func (w Waiting) Total() int { return w.Scheduled + w.Retrying + w.Parked }

// Waiting counts the messages that wait. They count neither as ready nor as unsettled.
func (q *Queue) Waiting() (w Waiting) {
	if !q.waits {
		return w
	}
	w.Scheduled, _ = q.count(index.StateScheduled)
	w.Retrying, _ = q.count(index.StatesRetrying)
	w.Parked, _ = q.count(index.StateParked)
	_, w.Bytes = q.count(index.StatesWaiting)
	if q.rules.Groups {
		w.BlockedGroups, _ = q.count(index.StateRetryInGroup)
	}
	return w
}

// count returns the number and the bytes of the messages that wait or are due, as far as they are in the given states.
func (q *Queue) count(in index.States) (messages int, bytes int64) {
	if !q.waits {
		return 0, 0
	}
	for l := range q.lanes.each {
		n, size := l.Waiting(in)
		messages, bytes = messages+n, bytes+size
	}
	return messages, bytes
}

// firstWait returns the wait with which a message enters a lane.
func (q *Queue) firstWait(l *lane, m *Message) segment.Wait {
	latestDue := l.LatestDue()
	if q.keys != nil && q.lanes.more != nil { // last values and groups compare messages of different priorities
		for other := range q.lanes.each {
			latestDue = max(latestDue, other.LatestDue())
		}
	}
	switch {
	case m.Due != 0 && q.schedules():
		q.waits = true
		return segment.NewWait(segment.WaitScheduled, m.Due)
	case m.Time <= latestDue && latestDue != 0:
		return segment.NewWait(segment.WaitNone, m.Time)
	}
	return 0
}

// schedules reports whether the queue heeds the due times of messages.
func (q *Queue) schedules() bool { return q.stream == nil && q.rules.Holds == ForConsumers }

// startWait makes an entry wait that is in flight. If the index cannot be read, the entry is ready as soon as it can.
func (q *Queue) startWait(e entry, w segment.Wait) {
	l := q.lanes.of(e.level)
	if _, ok := l.Entry(e.position); !ok {
		q.putBack(e, true)
		return
	}
	l.SetWait(e.position, w)
	l.Hold(e.position)
	q.noteWaiter(e.lsn)
	q.waits = true
	q.changing()
	q.agenda.schedule(q) // sets the timer
	if w.Kind() == segment.WaitParked {
		q.leaveKeys(e)
	}
}

// nextWake returns when the next wait ends, or 0.
func (q *Queue) nextWake() (next int64) {
	for l := range q.lanes.each {
		if at, ok := l.NextWake(); ok {
			next = earlier(next, max(at, 1))
		}
	}
	return next
}

// endWaits ends the waits whose time has come, as many as this turn permits.
func (q *Queue) endWaits(now int64) {
	for l := range q.lanes.each {
		woken := l.Wake(now)
		for _, w := range woken {
			if e := (entry{position: w.Position, lsn: w.LSN, level: l.Level()}); w.Wait.Kind() == segment.WaitScheduled {
				q.fallDue(l, e, w.Wait.Until())
			} else {
				q.makeReady(e, true)
			}
		}
		if q.agenda.turn -= len(woken); len(woken) > 0 {
			q.Use(now) // x-expires counts from the end of the last wait
			q.changing()
		}
		if at, ok := l.NextWake(); ok && at <= now {
			q.busy = true
		}
	}
	q.admitDue()
	q.expireIDs(now)
}

// PreparePurge makes all messages ready that a purge removes: those that wait, and those that all consumers have declined. The purge
// must follow before the state lock is released.
func (q *Queue) PreparePurge() {
	q.restoreAside()
	q.discardIDs()
	if q.waits {
		for l := range q.lanes.each {
			l.UnholdAll()
			l.due = nil
		}
	}
	q.rescan()
}
