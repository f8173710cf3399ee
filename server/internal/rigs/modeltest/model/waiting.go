package model

import (
	"slices"
	"strings"
)

// WaitState is the reason why a message waits, as the API names it. The model has no clock, so only an operator ends a wait.
type WaitState string

// The reasons to wait.
const (
	Scheduled WaitState = "scheduled"
	Retrying  WaitState = "retrying"
	Parked    WaitState = "parked"
)

// Schedule is how a publisher asks for a later delivery.
type Schedule string

// The schedules. A time overrides a delay, so only Overdue is delivered at once.
const (
	AfterADay Schedule = "after a day"
	Tomorrow  Schedule = "tomorrow"
	Overdue   Schedule = "after a day, but yesterday"
)

// scheduled reports whether a message waits when it enters a queue. Copies are not scheduled again.
func (q *Queue) scheduled(m *Message) bool {
	return m.Schedule != "" && m.Schedule != Overdue && m.original == nil && q.Type != Stream
}

// WaitingFor returns the messages that wait for a reason, in log order.
func (q *Queue) WaitingFor(state WaitState) []Entry {
	return slices.DeleteFunc(slices.Clone(q.Waiting), func(e Entry) bool { return e.State != state })
}

func (q *Queue) isWaiting(seq Seq) bool {
	return slices.ContainsFunc(q.Waiting, func(e Entry) bool { return e.Seq == seq })
}

// wait adds an entry to the waiting ones.
func (q *Queue) wait(e Entry, state WaitState) {
	if e.State = state; state == Parked {
		e.waited = q.host.broker.next()
	}
	q.Waiting = append(q.Waiting, e)
	slices.SortFunc(q.Waiting, bySeq)
}

// postpone makes a message wait that a consumer has settled.
func (q *Queue) postpone(e Entry, state WaitState) {
	q.remove(e.Seq)
	e.retried = true
	q.wait(e, state)
}

// parks reports whether the queue has retries and no dead-letter exchange.
func (q *Queue) parks() bool {
	_, retries := q.text("retry-delays")
	return retries && !q.DeadLetters()
}

// protects reports whether a message that dies is parked unless another queue takes it.
func (q *Queue) protects(e Entry, reason string) bool {
	_, retries := q.text("retry-delays")
	if e.released && reason != "rejected" || retries && (e.retried || reason == "delivery_limit" || e.restored && e.Delivered) {
		return true
	}
	q.host.unspecifiedIf(retries && e.Seq <= q.restored && (e.Delivered || e.MayBeFlagged), "a message may have failed before a restore")
	return false
}

// spares reports whether a length limit ignores a ready message.
func (q *Queue) spares(e Entry) bool { return e.retried && q.parks() && !q.rejects() }

// exhausted reports whether a requeued message has exceeded the delivery limit, which starts over with a release.
func (q *Queue) exhausted(e *Entry) bool {
	limit := q.deliveryLimit()
	return e.Failures > limit && (!e.released || e.Failures%(limit+1) == 0)
}

// reject retries a rejected message if it has steps left. Otherwise it is dead-lettered, or parked if it would be lost.
func (q *Queue) reject(e Entry) {
	steps, retries := q.text("retry-delays")
	switch {
	case retries && e.Retries <= strings.Count(steps, ","):
		e.Retries++
		q.postpone(e, Retrying)
	case q.parks():
		q.postpone(e, Parked)
	default:
		q.die(e, "rejected")
	}
}

// Delays reports whether a requeued message waits before it is ready again (QQ-07).
func (q *Queue) Delays(v Verdict) bool {
	kind, _ := q.text("delayed-retry-type")
	return kind == "all" || kind == "failed" && v == Fail || kind == "returned" && v == Requeue
}

// NoticesRequeues reports whether a requeue may do more than make a message ready.
func (q *Queue) NoticesRequeues() bool { return q.Drops() || q.Delays(Fail) || q.Delays(Requeue) }

// Cancel deletes the chosen waiting messages and returns them.
func (q *Queue) Cancel(chosen func(Entry) bool) []Entry {
	taken := q.takeWaiting(chosen)
	for _, e := range taken {
		q.noteRemoval(Cancellation, e)
	}
	delete(q.series, Cancellation)
	return taken
}

func (q *Queue) takeWaiting(chosen func(Entry) bool) (taken []Entry) {
	q.Waiting = slices.DeleteFunc(q.Waiting, func(e Entry) bool {
		if chosen(e) {
			taken = append(taken, e)
		}
		return chosen(e)
	})
	q.touch()
	return taken
}

// Release makes the chosen waiting messages ready and returns them as they were. A scheduled one is due now, and a parked one gets all
// its retries again.
func (q *Queue) Release(chosen func(Entry) bool) []Entry {
	taken, now := q.takeWaiting(chosen), q.host.broker.next()
	for _, e := range taken {
		switch e.State {
		case Scheduled:
			e.due = now
		case Parked:
			e.Retries, e.released = 0, true
		case Retrying:
			e.released = e.released || q.parks()
		}
		e.State, e.waited = "", now
		q.place(e)
	}
	return taken
}

// IsWorkQueue reports whether the queue has retries, groups, a last-value key or overflow by priority.
func (q *Queue) IsWorkQueue() bool {
	_, retries := q.text("retry-delays")
	_, delays := q.text("delayed-retry-type")
	overflow, _ := q.text("overflow")
	return retries || delays || q.Grouped() || q.keepsLastValue() || overflow == "drop-lowest-priority"
}
