package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A message that no delivery limit stops would spin between its queue and a consumer that keeps requeueing it. So the queue backs off: the
// message is ready at its place, and the whole hand-out pauses. No message overtakes it, and the log has no state that a restart could
// get wrong.
//
// The pause must not cost other messages their turn. So it begins only while the queue does nothing but repeat failures, and ends as soon as
// a hand-out might deliver something else. Ending it is always safe, because the failing message then goes first.

// A message may come back freeReturns times without a delay. Each further return adds backOffStep, up to maxBackOff. A consumer that holds
// a message for pacedAfter does not spin. Times are in ms.
const (
	freeReturns = 20
	backOffStep = 100
	maxBackOff  = 5000
	pacedAfter  = 1000
)

// roundsAfterProgress is how often the failing messages must come back, after another has been finished, before the queue pauses again.
// The second round is the first that has certainly delivered nothing else.
const roundsAfterProgress = 2

// backOff is the part of a queue in which a message keeps failing.
type backOff struct {
	lsn    segment.LSN // the failing message that came back last
	until  int64       // the end of the pause, in ms; 0 if there is none
	rounds int         // that the failing messages must still make before the next pause

	// The last hand-out left this behind.
	offered  supply
	complete bool // it waited for nothing but the consumers, and they are still the same
	full     bool // the failing messages and other deliveries used all the consumers' credit
}

// supply changes when a queue gets something new to hand out.
type supply struct {
	newest   segment.LSN
	messages int // ready or unsettled, so a return does not change it
}

func (q *Queue) supply() supply {
	return supply{q.lanes.lastPushed(), q.Ready() + q.Unsettled()}
}

// countRepeat counts the return of a delivery for the back-off alone, and returns the new counts. A first return is not counted, so the
// usual requeue costs the index and the log nothing.
func (q *Queue) countRepeat(u *unsettled) uint32 {
	l := q.lanes.of(u.entry.level)
	if current, ok := l.Entry(u.entry.position); !ok || !current.Redelivered || !q.rules.BacksOff || !u.mayFail() {
		return 0
	}
	return l.CountReturn(u.entry.position, countOther)
}

// backOffDelay returns the pause in ms that a returned delivery calls for, or 0. A client that polls with basic.get, or paces its
// requeues, sets its own rate, so only the counted failures of a paced consumer back off.
func (q *Queue) backOffDelay(u *unsettled, returns Returns, failed bool) int64 {
	r, n := q.rules, returns.Acquisitions()
	if n <= freeReturns || !r.BacksOff || u.consumer == nil || !u.mayFail() || failed && r.DeliveryLimit >= 0 {
		return 0
	}
	if q.agenda.now()-u.since >= pacedAfter {
		n = returns.Failures()
	}
	return min(max(n-freeReturns, 0)*backOffStep, maxBackOff)
}

// slowDown follows a return that has made its message ready at once.
func (q *Queue) slowDown(u *unsettled, returns Returns, failed bool) {
	delay := q.backOffDelay(u, returns, failed)
	if delay == 0 {
		return
	}
	if q.backOff == nil {
		q.backOff = new(backOff)
		q.backOff.noteHandOut(q, !q.scheduled) // the delivery still holds its credit
	}
	b := q.backOff
	if u.entry.lsn <= b.lsn && b.rounds > 0 {
		b.rounds--
	}
	if b.lsn = u.entry.lsn; b.rounds == 0 && b.until == 0 && !q.keys.grouped().mayYield() {
		b.until = q.agenda.now() + delay + 1 // now was truncated to ms
	}
}

// noteProgress ends the pause, because a consumer has finished with a message and so has room for another.
func (b *backOff) noteProgress() { b.until, b.rounds = 0, roundsAfterProgress }

// noteConsumersChanged makes the next hand-out try the new set of consumers. b may be nil.
func (b *backOff) noteConsumersChanged() {
	if b != nil {
		b.complete = false
	}
}

// inUse reports whether the failing message is still in the queue. b may be nil.
func (b *backOff) inUse(q *Queue) bool { return b != nil && !q.deleted && q.Has(b.lsn) }

// pauses reports whether the hand-out must wait. Otherwise it ends the pause.
func (b *backOff) pauses(q *Queue, now int64) bool {
	l, _, state := q.lanes.lookup(b.lsn)
	if state == 0 {
		q.backOff = nil
		return false
	}
	// A drain must not report an empty queue, and a limit must not drop a message that a consumer has room for.
	if now >= b.until || state != index.StateReady || q.isDraining() || q.limits.exceeded() || b.mayDeliverOthers(q, l) {
		b.until = 0
	}
	return b.until != 0
}

// mayDeliverOthers reports whether a hand-out might get further than the last one did. l is the failing message's lane.
func (b *backOff) mayDeliverOthers(q *Queue, l *lane) bool {
	// New messages stay behind failing ones that take all the credit, unless a priority or their group lets them pass.
	return !b.complete || q.supply() != b.offered && (!b.full || q.lanes.first() != l || q.rules.Groups)
}

// noteHandOut notes what the last hand-out has left behind.
func (b *backOff) noteHandOut(q *Queue, complete bool) {
	b.offered, b.complete, b.full = q.supply(), complete, true
	for c := range q.consumers.each {
		if c.Active() && c.hasCredit() {
			b.full = false
			return
		}
	}
}

// endDue ends the pause if its time has come. b may be nil.
func (b *backOff) endDue(q *Queue, now int64) {
	if at := b.nextTime(); at != 0 && at <= now {
		b.until = 0
		q.agenda.schedule(q)
	}
}

// nextTime returns when the pause ends, or 0. b may be nil.
func (b *backOff) nextTime() int64 {
	if b == nil {
		return 0
	}
	return b.until
}
