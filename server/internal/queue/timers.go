package queue

import "container/heap"

// timers is a heap of the queues whose timers are set, the earliest first.
type timers []*Queue

func (t timers) Len() int           { return len(t) }
func (t timers) Less(i, j int) bool { return t[i].timerAt < t[j].timerAt }

func (t timers) Swap(i, j int) {
	t[i], t[j] = t[j], t[i]
	t[i].timerPlace, t[j].timerPlace = int32(i+1), int32(j+1)
}

func (t *timers) Push(x any) {
	q := x.(*Queue)
	*t = append(*t, q)
	q.timerPlace = int32(len(*t))
}

func (t *timers) Pop() any {
	last := len(*t) - 1
	q := (*t)[last]
	(*t)[last] = nil
	*t = (*t)[:last]
	q.timerPlace = 0
	return q
}

// setTimer sets, moves or removes the queue's timer.
func (a *Agenda) setTimer(q *Queue) {
	at := q.nextTime()
	if q.deleted {
		at = 0
	}
	switch {
	case at == 0 && q.timerPlace > 0:
		heap.Remove(&a.timers, int(q.timerPlace)-1)
	case at == 0:
	case q.timerPlace == 0:
		q.timerAt = at
		heap.Push(&a.timers, q)
	case q.timerAt != at:
		q.timerAt = at
		heap.Fix(&a.timers, int(q.timerPlace)-1)
	}
}

// NextTime returns when to call Tick, in ms. ok is false if no timer is set.
func (a *Agenda) NextTime() (at int64, ok bool) {
	if len(a.timers) == 0 {
		return 0, false
	}
	return a.timers[0].timerAt, true
}

// Tick expires messages and queues, and resumes busy queues. If it runs out of budget, NextTime stays in the past.
func (a *Agenda) Tick(now int64) {
	a.budget = turnBudget
	for len(a.timers) > 0 && a.timers[0].timerAt <= now && a.budget > 0 {
		q := a.timers[0]
		if q.busy {
			q.busy = false
			a.schedule(q)
		}
		if q.stream != nil {
			q.stream.tick(now)
			a.setTimer(q)
			continue
		}
		q.horizon.review(now)
		q.postponed.endDue(q, now)
		q.backOff.endDue(q, now)
		if q.waits.inUse() {
			q.waits.endDue(now)
			a.schedule(q)
			if q.busy {
				a.budget = 0 // yield the lock before the queue continues
			}
		}
		q.expire(now)
		q.demand.mayChange()
		if q.rules.Expires > 0 {
			q.usage.expire(now)
		}
		a.setTimer(q)
	}
}

// TakeExpired returns the queues that were unused for too long since the last call.
func (a *Agenda) TakeExpired() []*Queue { return take(&a.expired) }

// nextTime returns when the queue's timer must fire, or 0 for never.
func (q *Queue) nextTime() int64 {
	if q.busy {
		return 1 // at once
	}
	if q.stream != nil {
		return q.stream.nextTime()
	}
	at, ok := q.lanes.nextDeadline()
	if at = q.grace.expiryOf(at); !ok || q.expiryPaused() || q.letters.pausesTimer() {
		at = 0
	}
	if len(q.postponed) > 0 {
		at = earlier(at, q.postponed.nextTime())
	}
	if q.waits.inUse() {
		at = earlier(at, q.waits.nextTime())
	}
	if q.rules.Expires > 0 {
		at = earlier(at, q.usage.expiresAt())
	}
	return earlier(earlier(at, q.backOff.nextTime()), q.horizon.nextTime())
}

// earlier returns the earlier of two times, of which 0 is never.
func earlier(a, b int64) int64 {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}
