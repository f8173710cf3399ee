package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Death is a dead message that the dead-letter worker has taken. It stays in flight in its queue until the log has the dead letter. The
// worker must call Finish, Drop or Refuse before it takes more of that queue.
type Death struct {
	Queue *Queue
	LSN   segment.LSN
	Cause Cause
	By    *ConsumerRef // the consumer that had it, or nil
	// Failures counts the deliveries that failed before, as far as the queue still knows. Annotations may be nil.
	Failures    int64
	Annotations *Annotations
	// Copied is set if a consumer or a transaction holds the message, which then stays in its queue. Only an [Evacuation] sets it.
	Copied bool

	refused bool
	entry   entry
}

// Finish removes the message from its queue, after the log has taken its dead letter.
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

// DropFor removes a dead message that cannot go on. It reports false if its queue parks the message instead. A message of an evacuation
// leaves later, with its queue, so that an undo of the deletion finds it.
func (d *Death) DropFor(cause segment.RemovalCause) (dropped bool) {
	q := d.Queue
	if d.keepEvacuated() {
		return true
	}
	if cause != segment.RemovedDamaged && q.waits.park(d.entry, d.Cause, d.By) || !q.removeLogged(d.entry, cause) {
		return false
	}
	q.log(d.entry, Settlement{Reason: d.Cause.removal().Reason(), Mark: cause.Mark()}, d.By)
	return true
}

// Refused reports whether Refuse was called.
func (d *Death) Refused() bool { return d.refused }

// Refuse keeps the message for [Agenda.RetryDeaths], because no queue accepts it and it must not be lost (DLX-11), or it cannot be read
// now.
func (d *Death) Refuse() {
	q := d.Queue
	if d.refused = true; q.deleted || d.keepEvacuated() {
		return
	}
	q.lanes.of(d.entry.level).Take(d.entry.position) // a delayed message that is due was still ready
	d.Mark()
	q.deadLetters().addRefused(d)
}

// Mark records the death in the log, so that the message is not delivered again after a restart. It has no effect on a message that has
// left its queue.
func (d *Death) Mark() {
	if q := d.Queue; d.Cause != CauseDue && !d.keepEvacuated() && q.markDead(d.entry, d.Cause) {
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
	if !ok || isDead(current.Returns) {
		return false
	}
	return lane.CountReturn(e.position, deadOf(cause).returns().Merge) != 0
}

// dieLogged is like die, but a transaction may have logged the settlement already. The rules may have changed since.
func (q *Queue) dieLogged(e entry, cause Cause, by *ConsumerRef, logged segment.SettleReason) {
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

// die dead-letters, parks or drops an entry in flight. by is the consumer that had it, or nil.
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

// Evacuation is one pass over a queue that dead-letters its messages before it is deleted.
//
// A ready message moves like any dead letter. One that a consumer or a transaction holds is only copied, and leaves with the
// queue. So if a crash or an error prevents the deletion, the holder's outcome still applies, and at worst the message exists twice.
type Evacuation struct {
	Queue *Queue

	next, last segment.LSN // the rest of the current round
	rounds     int
}

// evacuationRounds bounds how often an evacuation goes on to the messages that have arrived meanwhile. Later ones are lost with the queue,
// as if they had been published after the deletion.
const evacuationRounds = 8

// NeedsEvacuation reports whether the queue has messages that must be dead-lettered before it is deleted.
func (q *Queue) NeedsEvacuation() bool {
	return !q.deleted && q.rules.DeadLetters && q.rules.LettersOnDelete && q.lanes.live() > 0
}

// Take appends the next messages to dst, in the order of their arrival, and reports whether the pass has ended. It ends only if Take has
// appended nothing. An error means that the index cannot be read.
func (v *Evacuation) Take(dst []Death) (deaths []Death, over bool, err error) {
	q, before := v.Queue, len(dst)
	if !q.NeedsEvacuation() {
		return dst, true, nil
	}
	if q.letters.pending() { // they would be mistaken for unsettled messages
		return dst, false, nil
	}
	for len(dst) < before+deadLettersPerQueue {
		l, e, state := q.lanes.seek(v.next, index.StatesAll)
		if l == nil {
			break
		}
		if e.LSN > v.last {
			if v.rounds == evacuationRounds {
				break
			}
			v.rounds, v.last = v.rounds+1, q.lanes.lastPushed()
		}
		v.next = e.LSN + 1
		d := Death{Queue: q, LSN: e.LSN, Cause: CauseDeleted, Annotations: q.annotated.get(e.LSN), entry: l.entry(&e)}
		if d.Copied = state == index.StateTaken; !d.Copied {
			l.take(e.Position, state)
		}
		dst = append(dst, d)
	}
	if len(dst) > before {
		return dst, false, nil
	}
	return dst, true, q.Err()
}

// keepEvacuated leaves a message of an evacuation in its queue, and reports false for any other death.
func (d *Death) keepEvacuated() bool {
	if d.Cause == CauseDeleted && !d.Copied {
		switch _, e, state := d.Queue.lanes.lookup(d.LSN); {
		case state != index.StateTaken:
		case e.Wait.Kind() != segment.WaitNone:
			d.Queue.waits.start(d.entry, e.Wait)
		default:
			d.Queue.putBack(d.entry, false)
		}
	}
	return d.Cause == CauseDeleted
}
