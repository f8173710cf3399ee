package queue

import (
	"math"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A message waits if it is scheduled for later, is to be retried, or is parked. It stays at its place in the index, and is neither ready nor
// unsettled. Its wait is in the log: in its own record if it is scheduled, and otherwise in a settle record. The end of a wait is not
// logged, because it follows from the time.
//
// A retried message is ready again at its old place. A scheduled one takes its turn by its due time: see waits_due.go.

// Waits is the part of a queue that starts and ends waits. Guarded by the state lock.
type Waits struct {
	q    *Queue
	used bool     // a message has waited
	ids  *idIndex // nil unless waiting messages were looked up by id

	released map[segment.LSN]bool // not woken yet: see waits_early.go
}

func newWaits(q *Queue) Waits { return Waits{q: q} }

// Waits returns the queue's scheduled, retrying and parked messages.
func (q *Queue) Waits() *Waits { return &q.waits }

// inUse reports whether messages may be waiting or due. A plain queue pays only for this test.
func (ws *Waits) inUse() bool { return ws.used }

// recovered resumes a lane's waits after a replay.
func (ws *Waits) recovered(l *lane) {
	// A message that is scheduled for later has not been delivered, unless an operator has released it in records that were lost.
	undeliveredFrom := ws.q.agenda.now()
	if rewound := ws.q.agenda.Rewound; rewound != 0 {
		if old, _ := l.Count(1, rewound); old > 0 {
			undeliveredFrom = math.MaxInt64
		}
	}
	ws.used = ws.q.allowsScheduling() && l.HoldWaiting(undeliveredFrom) || ws.used
}

// schedule returns the wait of an arriving message until its due time, or 0 if it is not scheduled.
func (ws *Waits) schedule(m *Message) segment.Wait {
	if m.Due == 0 || !ws.q.allowsScheduling() {
		return 0
	}
	ws.used = true
	return segment.NewWait(segment.WaitScheduled, m.Due)
}

// Waiting counts the messages of a queue that wait.
type Waiting struct {
	Scheduled, Retrying, Parked int
	BlockedGroups               int   // groups that a retry holds back
	Bytes                       int64 // of the messages' bodies
	BackingOff                  bool  // a message keeps coming back, and is slowed down; the counts above leave it out
}

// Total returns the number of messages that wait.
func (w Waiting) Total() int { return w.Scheduled + w.Retrying + w.Parked }

// Waiting counts the messages that wait. They count neither as ready nor as unsettled.
func (q *Queue) Waiting() (w Waiting) {
	w.BackingOff = q.backOff.inUse(q)
	if !q.waits.inUse() {
		return w
	}
	w.Scheduled, _ = q.waits.count(index.StateScheduled)
	w.Retrying, _ = q.waits.count(index.StatesRetrying)
	w.Parked, _ = q.waits.count(index.StateParked)
	_, w.Bytes = q.waits.count(index.StatesWaiting)
	if q.rules.Groups {
		w.BlockedGroups, _ = q.waits.count(index.StateRetryInGroup)
	}
	return w
}

// count returns the number and the bytes of the waiting or due messages in the given states.
func (ws *Waits) count(in index.States) (messages int, bytes int64) {
	if !ws.used {
		return 0, 0
	}
	for l := range ws.q.lanes.each {
		n, size := l.Waiting(in)
		messages, bytes = messages+n, bytes+size
	}
	return messages, bytes
}

// firstWait returns the wait with which a message enters a lane.
func (ws *Waits) firstWait(l *lane, m *Message) segment.Wait {
	latestDue := l.LatestDue()
	if ws.q.keys != nil && ws.q.HasPriorities() { // last values and groups compare messages of different priorities
		for other := range ws.q.lanes.each {
			latestDue = max(latestDue, other.LatestDue())
		}
	}
	switch {
	case m.Due != 0 && ws.q.allowsScheduling():
		return ws.schedule(m)
	case m.Time <= latestDue && latestDue != 0:
		return segment.NewWait(segment.WaitNone, m.Time)
	}
	return 0
}

// restoredWait is firstWait for restored messages, which come in log order. latestDue is the latest due time of those before m.
func (ws *Waits) restoredWait(l *lane, m *Message, latestDue int64) segment.Wait {
	if m.Due == 0 && latestDue != 0 && m.Time <= latestDue && ws.q.allowsScheduling() {
		return segment.NewWait(segment.WaitNone, m.Time)
	}
	return ws.firstWait(l, m)
}

// allowsScheduling reports whether the queue honours the due times of messages.
func (q *Queue) allowsScheduling() bool { return q.stream == nil && q.rules.Holds == ForConsumers }

// start begins the wait of an entry in flight. If the index cannot be read, the entry is ready as soon as it can.
func (ws *Waits) start(e entry, w segment.Wait) {
	if ws.q.dropIfErased(e) || ws.q.keys.hasLastValues() && w.Kind() != segment.WaitScheduled && ws.q.keys.dropIfSuperseded(e) {
		return
	}
	l := ws.q.lanes.of(e.level)
	if _, ok := l.Entry(e.position); !ok {
		ws.q.putBack(e, true)
		return
	}
	if ws.q.keys.hasLastValues() {
		ws.q.keys.markSupersededBy(e.lsn)
	}
	l.SetWait(e.position, w)
	l.Hold(e.position)
	ws.noteWaiter(e.lsn)
	ws.used = true
	ws.q.stats.changing()
	ws.q.agenda.schedule(ws.q) // sets the timer
	if w.Kind() == segment.WaitParked && ws.q.keys.grouped() != nil {
		ws.q.keys.leave(e)
	}
}

// nextTime returns when the next wait ends or the id index expires, or 0.
func (ws *Waits) nextTime() (next int64) {
	if ws.ids != nil {
		next = ws.ids.expires
	}
	for l := range ws.q.lanes.each {
		if at, ok := l.NextWake(); ok {
			next = earlier(next, max(at, 1))
		}
	}
	return next
}

// endDue ends the waits whose time has come, within the turn's budget.
func (ws *Waits) endDue(now int64) {
	more := false
	for l := range ws.q.lanes.each {
		woken := ws.holdEarly(l, l.Wake(now), now)
		for _, w := range woken {
			if e := (entry{position: w.Position, lsn: w.LSN, level: l.Level()}); w.Wait.Kind() == segment.WaitScheduled {
				ws.fallDue(l, e, w.Wait.Until())
			} else {
				ws.q.makeReady(e, true)
			}
		}
		if ws.q.agenda.budget -= len(woken); len(woken) > 0 {
			ws.q.usage.Touch(now) // x-expires counts from the end of the last wait
			ws.q.stats.changing()
		}
		if at, ok := l.NextWake(); ok && at <= now {
			ws.q.busy, more = true, true
		}
	}
	if !more {
		ws.released = nil
	}
	ws.admitDue()
	ws.expireIDs(now)
}

// PreparePurge readies the messages that a purge up to a record must also remove: those that wait, and those that all consumers have
// declined. The purge must follow before the state lock is released.
func (q *Queue) PreparePurge(upTo segment.LSN) {
	q.declines.restoreAside()
	q.waits.discardIDs()
	if q.waits.inUse() {
		for l := range q.lanes.each {
			l.UnholdAll(upTo)
			if upTo >= q.lanes.lastPushed() {
				l.due = nil
			}
		}
	}
	q.rescan()
}

// LastsUntil reports whether a message is or was due, is to be retried, or was parked at or after a time in ms.
func (ws *Waits) LastsUntil(lsn segment.LSN, at int64) bool {
	if !ws.used {
		return false
	}
	_, e, _ := ws.q.lanes.lookup(lsn)
	return e.Wait.Kind() != segment.WaitNone && e.Wait.Until() >= at
}

// Operators list, release and drop messages that wait.

// WaitStates is a set of reasons to wait.
type WaitStates = index.States

// The reasons to wait.
const (
	Scheduled = index.StateScheduled
	Retrying  = index.StatesRetrying
	Parked    = index.StateParked
)

// Waiter is a message that waits.
type Waiter struct {
	LSN  segment.LSN
	Wait segment.Wait
	ID   Key // for NoteIDs: an IDKey, NoKey if the message has no id, or 0 if it was not read

	state    index.States // set by Candidates
	released entry        // set by BeginRelease
}

// List appends up to limit messages after a record that wait for one of the given reasons, in log order.
func (ws *Waits) List(dst []Waiter, in WaitStates, after segment.LSN, limit int) ([]Waiter, error) {
	if !ws.q.deleted {
		for e := range ws.q.lanes.scan(after+1, in&index.StatesWaiting, limit) {
			dst = append(dst, Waiter{LSN: e.LSN, Wait: e.Wait})
		}
	}
	return dst, ws.q.Err()
}

// stillWaits returns the entry of a waiter, unless its wait has ended.
func (ws *Waits) stillWaits(w Waiter) (entry, bool) {
	if l, e, state := ws.q.lanes.lookup(w.LSN); !ws.q.deleted && state&index.StatesWaiting != 0 && e.Wait == w.Wait {
		return l.entry(&e), true
	}
	return entry{}, false
}

// Drop removes a message if it still waits, and reports whether it did.
func (ws *Waits) Drop(w Waiter) bool {
	e, ok := ws.stillWaits(w)
	if ok {
		ws.q.remove(e, segment.RemovedCancelled, nil)
		ws.q.agenda.schedule(ws.q)
	}
	return ok
}

// BeginRelease puts into the journal that a message's wait ends now, and reports whether it still waited. A parked message starts its
// retries over. The message is in flight until EndRelease, which should follow once the log has the release. Otherwise a crash could leave a
// delivered message scheduled, and it would come again without the redelivered flag.
func (ws *Waits) BeginRelease(w *Waiter, now int64) bool {
	e, ok := ws.stillWaits(*w)
	if !ok {
		return false
	}
	wait := w.Wait.Next(w.Wait.Kind(), now, w.Wait.Attempts())
	if w.Wait.Kind() == segment.WaitParked {
		wait = w.Wait.Next(segment.WaitRetry, now, 0).Release()
	} else if w.Wait.Retried() && ws.q.rules.parks() {
		wait = wait.Release()
	}
	l := ws.q.lanes.of(e.level)
	l.SetWait(e.position, wait)
	l.Unhold(e.position)
	ws.q.usage.Touch(now)
	ws.q.stats.changing()
	ws.q.log(e, Settlement{Reason: segment.SettleWait, Wait: wait}, nil)
	w.Wait, w.released = wait, e
	return true
}

// EndRelease has the next dispatch make a message ready, if BeginRelease has released it.
func (ws *Waits) EndRelease(w Waiter) {
	if w.released.lsn == 0 || ws.q.deleted {
		return
	}
	if _, _, state := ws.q.lanes.lookup(w.LSN); state == index.StateTaken || ws.q.Err() != nil {
		ws.noteReleased(w.LSN)
		ws.start(w.released, w.Wait)
	}
}
