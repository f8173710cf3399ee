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

// Waiters appends up to most messages after a record that wait for one of the given reasons, in log order.
func (q *Queue) Waiters(dst []Waiter, in WaitStates, after segment.LSN, most int) ([]Waiter, error) {
	for ; most > 0 && !q.deleted; most-- {
		l, e, _ := q.seek(after+1, in&index.StatesWaiting)
		if l == nil {
			break
		}
		dst, after = append(dst, Waiter{LSN: e.LSN, Wait: e.Wait}), e.LSN
	}
	return dst, q.Err()
}

// stillWaits returns the entry of a waiter, unless its wait has ended.
func (q *Queue) stillWaits(w Waiter) (entry, bool) {
	if l, e, state := q.lookup(w.LSN); !q.deleted && state&index.StatesWaiting != 0 && e.Wait == w.Wait {
		return l.entry(&e), true
	}
	return entry{}, false
}

// DropWaiter removes a message if it still waits, and reports whether it did.
func (q *Queue) DropWaiter(w Waiter) bool {
	e, ok := q.stillWaits(w)
	if ok {
		q.remove(e, segment.RemovedCancelled, nil)
		q.agenda.schedule(q)
	}
	return ok
}

// BeginRelease puts into the journal that a message's wait ends now, and reports whether it still waited. A parked message starts its
// retries over. The message is in flight until EndRelease, which should follow once the log has the release. Otherwise a crash could leave a
// delivered message scheduled, and it would come again without the redelivered flag.
func (q *Queue) BeginRelease(w *Waiter, now int64) bool {
	e, ok := q.stillWaits(*w)
	if !ok {
		return false
	}
	wait := w.Wait.Next(w.Wait.Kind(), now, w.Wait.Attempts())
	if w.Wait.Kind() == segment.WaitParked {
		wait = w.Wait.Next(segment.WaitRetry, now, 0).Release()
	} else if w.Wait.Retried() && q.rules.parks() {
		wait = wait.Release()
	}
	l := q.lanes.of(e.level)
	l.SetWait(e.position, wait)
	l.Unhold(e.position)
	q.Use(now)
	q.changing()
	q.log(e, Settlement{Reason: segment.SettleWait, Wait: wait}, nil)
	w.Wait, w.released = wait, e
	return true
}

// EndRelease has the next dispatch make a message ready, if BeginRelease has released it.
func (q *Queue) EndRelease(w Waiter) {
	if w.released.lsn == 0 || q.deleted {
		return
	}
	if _, _, state := q.lookup(w.LSN); state == index.StateTaken || q.Err() != nil {
		q.startWait(w.released, w.Wait)
	}
}
