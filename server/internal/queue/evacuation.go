package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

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
	return !q.deleted && q.rules.DeadLetters && q.rules.LettersOnDelete && q.lanes.ready()+q.lanes.inFlight() > 0
}

// Take appends the next messages to dst, in the order of their arrival, and reports whether the pass is over. It is over only if Take
// has appended nothing. An error means that the index cannot be read.
func (v *Evacuation) Take(dst []Death) (deaths []Death, over bool, err error) {
	q, before := v.Queue, len(dst)
	if !q.NeedsEvacuation() {
		return dst, true, nil
	}
	if q.letters.pending() { // they would be taken for messages that consumers hold
		return dst, false, nil
	}
	for len(dst) < before+lettersInTurn {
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

// stay leaves a message of an evacuation in its queue, and reports false for any other death.
func (d *Death) stay() bool {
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
