package queue

import (
	"errors"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A seek moves a queue to a time, by a restore and a removal in one log batch. Packages past and topology do that while the queue is
// paused.

// SeekPhase is the phase of a seek.
type SeekPhase uint8

// The phases of a seek.
const (
	NotSeeking SeekPhase = iota
	// Searching is like a pause: consumers get nothing.
	Searching
	// Frozen also keeps messages from being fetched, moved, expired or dropped, so that the log lists exactly those that the seek removes.
	Frozen
)

// ErrFrozen is returned for a get while the queue is Frozen. The caller should try again soon.
var ErrFrozen = errors.New("a seek is changing the queue")

// Frozen reports whether a seek is in that phase.
func (q *Queue) Frozen() bool { return q.seeking == Frozen }

// SetSeeking begins a phase of a seek.
func (q *Queue) SetSeeking(phase SeekPhase) {
	if q.seeking = phase; q.deleted {
		return
	}
	q.declines.restoreAside() // declined messages are in flight, and would stay
	q.agenda.schedule(q)
	q.wake()
}

// DeliveredUpTo returns a record after which no message has been delivered. A restored message may have been, by another queue.
func (q *Queue) DeliveredUpTo() segment.LSN { return max(q.lanes.reached(), q.restores.Last()) }

// Taken returns the messages that a consumer, a move or the dead-letter worker has.
func (q *Queue) Taken() (taken []segment.LSN, err error) {
	if q.deleted {
		return nil, nil
	}
	for l := range q.lanes.each {
		for e, state := l.Seek(0, index.StateTaken); state != 0; e, state = l.Seek(e.LSN+1, index.StateTaken) {
			taken = append(taken, e.LSN)
		}
	}
	return taken, q.Err()
}

// IsReady reports whether the queue has a message, and could deliver it now.
func (q *Queue) IsReady(lsn segment.LSN) bool {
	_, _, state := q.lanes.lookup(lsn)
	return state&readyStates != 0
}

// IsUnacked reports whether a message has been taken, and is not known to be dead.
func (q *Queue) IsUnacked(lsn segment.LSN) bool {
	_, e, state := q.lanes.lookup(lsn)
	return state == index.StateTaken && !isDead(e.Returns)
}

// DropRank orders the priorities of a queue's messages: a length limit drops the lowest rank first.
func (r *Rules) DropRank(d *Declaration, restored *segment.Restored) uint8 {
	m := messageOf(restored)
	priority := levelOf(&m, r.MinPriority, r.MaxPriority, d.normalPriority()) + d.normalPriority()
	if r.DropsLowest {
		return priority
	}
	return ^priority
}

// ExpiredBy returns a function that reports whether a restored message would have expired by now under these rules. q is nil
// if the queue is yet to be declared.
func (r Rules) ExpiredBy(now int64, q *Queue) func(*segment.Restored) bool {
	return func(restored *segment.Restored) bool {
		m := messageOf(restored)
		deadline := r.deadline(&m, q)
		return deadline != 0 && deadline <= now
	}
}
