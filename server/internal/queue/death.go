package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Death is a message that its queue gives up and that is wanted elsewhere, in the hands of the dead-letter worker. It
// stays in the queue, held by nobody, until the log has it in its new place. One of Bury, Drop and Refuse must be
// called before more are taken.
type Death struct {
	Queue *Queue
	LSN   segment.LSN
	Cause Cause
	By    *ConsumerRef // who had it, nil if nobody had
	// Failures counts the deliveries that failed before, as far as the queue still knows. Annotations may be nil.
	Failures    int64
	Annotations *Annotations
	// Copied is set if a consumer or a transaction holds the message, which then stays in its queue. Only an [Evacuation] sets it.
	Copied bool

	refused bool
	entry   entry
}

// Finish makes the dead message leave its queue. The log knows it to be gone.
func (d *Death) Finish() {
	if d.Copied {
		return
	}
	if d.Cause < CauseDue && d.Queue.rules.LettersAtLeastOnce {
		d.Queue.stats.countRelieved()
	}
	d.Queue.removeLogged(d.entry, segment.RemovedDeadLettered)
}

// Drop removes the dead message because its queue no longer has a dead-letter exchange.
func (d *Death) Drop() { d.DropFor(d.Cause.removal()) }

// DropFor removes a dead message that cannot go on, unless its queue keeps failed messages. A message of an evacuation leaves with its
// queue instead, so that an undo of the deletion finds it.
func (d *Death) DropFor(cause segment.RemovalCause) {
	q := d.Queue
	if d.stay() || cause != segment.RemovedDamaged && q.waits.park(d.entry, d.Cause, d.By) {
		return
	}
	if q.removeLogged(d.entry, cause) {
		q.log(d.entry, Settlement{Reason: d.Cause.removal().Reason(), Mark: cause.Mark()}, d.By)
	}
}

// Refused reports whether Refuse was called.
func (d *Death) Refused() bool { return d.refused }

// Refuse leaves the dead message in its queue, to be tried again with [Agenda.RetryDeaths]: nobody takes it, and it may
// not be lost (DLX-11), or it cannot be read now.
func (d *Death) Refuse() {
	q := d.Queue
	if d.refused = true; q.deleted || d.stay() {
		return
	}
	q.lanes.of(d.entry.level).Take(d.entry.position) // a delayed message that is due was still ready
	d.Mark()
	q.deadLetters().addRefused(d)
}

// Mark records the death in the log, so that the message is not delivered again after a restart. It has no effect on a message that has
// left its queue.
func (d *Death) Mark() {
	if q := d.Queue; d.Cause != CauseDue && !d.stay() && q.markDead(d.entry, d.Cause) {
		q.log(d.entry, deadOf(d.Cause), d.By)
	}
}

// markDead marks an entry in flight as dead in the index, and reports whether that changed anything.
//
// Most dead messages are dead-lettered within milliseconds, and the log has only their transfer. An entry is marked only if its death
// must outlast the process before that: when it is refused, when a transaction promises it, and when the broker stops.
func (q *Queue) markDead(e entry, cause Cause) (changed bool) {
	if q.deleted || !q.Durable {
		return false
	}
	lane := q.lanes.of(e.level)
	current, ok := lane.Entry(e.position)
	if _, dead := Returns(current.Returns).death(); !ok || dead {
		return false
	}
	return lane.CountReturn(e.position, deadOf(cause).returns().Merge) != 0
}

// giveUp is die for an outcome of which a transaction may have logged the settlement already. The rules may have changed since.
func (q *Queue) giveUp(e entry, cause Cause, by *ConsumerRef, logged segment.SettleReason) {
	switch {
	case logged == segment.SettleDead:
		q.markDead(e, cause)
	case logged != 0 && !q.rules.DeadLetters:
		q.removeLogged(e, cause.removal())
		q.stats.countDead(cause)
		return
	}
	q.die(e, cause, by)
}

// removal returns the cause for an entry that dies and is not dead-lettered.
func (c Cause) removal() segment.RemovalCause {
	switch c {
	case CauseExpired:
		return segment.RemovedExpired
	case CauseMaxLength:
		return segment.RemovedMaxLength
	case CauseDeliveryLimit:
		return segment.RemovedDeliveryLimit
	}
	return segment.RemovedRejected
}

// die gives up a message that is in flight, and may have been with somebody.
func (q *Queue) die(e entry, cause Cause, by *ConsumerRef) {
	switch {
	case q.deleted:
		return
	case q.rules.DeadLetters:
		q.deadLetters().add(e, cause, by)
	case q.waits.park(e, cause, by):
		return
	default:
		q.remove(e, cause.removal(), by)
	}
	q.stats.countDead(cause)
}

// expire gives up the ready messages whose time is over, as many as this turn permits.
func (q *Queue) expire(now int64) {
	if q.rules.Holds == ForLater {
		if at, ok := q.lanes.base.NextDeadline(); ok && at <= now { // without priorities
			q.deadLetters().addDue()
		}
		return
	}
	if q.holdsExpiry() {
		return
	}
	if q.grace != nil {
		now = q.grace.earliestDeadline(now) - 1
	}
	for l := range q.lanes.each {
		for at, ok := l.NextDeadline(); ok && at <= now; {
			if q.letters.full() || !q.mayGoOn() {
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

// Remembered returns the messages of a queue that is for history, the oldest first.
func (q *Queue) Remembered() []segment.LSN {
	var lsns []segment.LSN
	var taken []index.Position
	l := &q.lanes.base // without priorities
	for e, ok := l.Next(); ok; e, ok = l.Next() {
		lsns, taken = append(lsns, e.LSN), append(taken, e.Position)
	}
	for _, p := range taken {
		l.Requeue(p)
	}
	return lsns
}

// shorten gives up ready messages until the queue is within its limits: those that would be delivered next
// (LEN-02), or the oldest of those that would be delivered last. It reports whether that is done: a turn may be over
// before.
func (q *Queue) shorten() bool {
	for messages, bytes := q.spared(); q.exceedsLimitsBy(messages, bytes); {
		if !q.mayGoOn() {
			return false
		}
		l, e, ok := q.takeExcess()
		if !ok {
			break
		}
		q.die(l.entry(&e), CauseMaxLength, nil)
	}
	return true
}

func (q *Queue) beyondLimits() bool { return q.exceedsLimitsBy(0, 0) }

// Admits reports whether the queue takes so many more messages and bytes: one that rejects has limits that nothing may go
// beyond (LEN-03). The messages that it has been promised count too.
func (q *Queue) Admits(messages int, bytes int64) bool {
	r := q.rules
	if !r.Rejects {
		return true
	}
	has, hasBytes := q.Length()
	promised := q.agenda.promised[q]
	return r.Allows(has+promised.messages+messages, hasBytes+promised.bytes+bytes)
}

// SetRules changes what the queue does with its messages. now is in milliseconds.
func (q *Queue) SetRules(r Rules, now int64) {
	before := q.rules
	q.rules = q.agenda.share(r)
	if q.ruled && r.TTL != before.TTL {
		q.retime(r.TTL < 0 || before.TTL >= 0 && r.TTL > before.TTL)
	}
	if r.KeyHeader != before.KeyHeader || r.Groups != before.Groups {
		q.rescan()
	}
	q.ruled = true
	if q.stream != nil {
		q.stream.resetRetention()
	}
	q.rejects.Store(r.Rejects)
	q.deduplication.Store(&q.rules.Deduplication)
	q.used = max(q.used, now)
	q.stalled = false
	q.agenda.watch(r.AckTimeout)
	q.agenda.schedule(q)
	q.agenda.setTimer(q)
}

// Rejects reports whether the queue may refuse a message. It may be asked without any lock.
func (q *Queue) Rejects() bool { return q.rejects.Load() }

// Rules are what the queue does with its messages.
func (q *Queue) Rules() Rules { return *q.rules }

// Use says that the queue was declared again or asked for a message (TTL-06).
func (q *Queue) Use(now int64) {
	if q.rules.Expires > 0 {
		q.used = now
		q.agenda.setTimer(q)
	}
}

// nextTime is when the queue wants to be looked at again, 0 for never.
func (q *Queue) nextTime() int64 {
	if q.busy {
		return 1 // at once
	}
	if q.stream != nil {
		return q.stream.nextTime()
	}
	at, ok := q.lanes.nextDeadline()
	if at = q.grace.expiryOf(at); !ok || q.holdsExpiry() || q.letters.waitedFor() {
		at = 0
	}
	if len(q.postponed) > 0 {
		at = earlier(at, q.postponed.nextTime())
	}
	if q.waits.inUse() {
		at = earlier(at, q.waits.nextTime())
	}
	if q.mayExpire() {
		at = earlier(at, q.used+q.rules.Expires)
	}
	return at
}

// earlier returns the earlier of two times, of which 0 is never.
func earlier(a, b int64) int64 {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}
