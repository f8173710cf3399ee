package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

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

// List appends up to most messages after a record that wait for one of the given reasons, in log order.
func (ws *Waits) List(dst []Waiter, in WaitStates, after segment.LSN, most int) ([]Waiter, error) {
	if !ws.q.deleted {
		for e := range ws.q.lanes.scan(after+1, in&index.StatesWaiting, most) {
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
	ws.q.Use(now)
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
		ws.start(w.released, w.Wait)
	}
}
