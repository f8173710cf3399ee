package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A move is not a delivery. If it fails, its messages must be as they were: in their places, with their delivery counts and
// deadlines, and without the redelivered flag. So a move claims a message only when its destination has accepted it, and needs no
// delivery horizon, because no client sees the message.

// Claim is a message that a move is about to take out of its queue. It is in flight until [Claim.Finish] or [Claim.Release].
type Claim struct {
	LSN segment.LSN

	queue       *Queue
	session     *Session
	entry       entry
	state       index.States // before it was claimed
	redelivered bool
}

// Movable reports whether a message is ready, and has neither expired nor died.
func (q *Queue) Movable(lsn segment.LSN, now int64) bool {
	_, ok := q.findMovable(lsn, now)
	return ok
}

func (q *Queue) findMovable(lsn segment.LSN, now int64) (Claim, bool) {
	if q.deleted || q.seeking == Frozen {
		return Claim{}, false
	}
	l, e, state := q.lanes.lookup(lsn)
	if state&readyStates == 0 {
		return Claim{}, false
	}
	expired := e.Deadline != 0 && e.Deadline < now && !q.expiryPaused()
	return Claim{LSN: lsn, queue: q, entry: l.entry(&e), state: state, redelivered: e.Redelivered}, !expired && !isDead(e.Returns)
}

// Claim takes a message for a move by a session. It fails if the message is not [Queue.Movable].
func (q *Queue) Claim(s *Session, lsn segment.LSN, now int64) (Claim, bool) {
	c, ok := q.findMovable(lsn, now)
	if !ok {
		return Claim{}, false
	}
	q.lanes.of(c.entry.level).take(c.entry.position, c.state)
	if q.waits.inUse() {
		q.agenda.schedule(q) // the next due message has its turn
	}
	if q.rules.Groups {
		q.keys.grouped().block(c.entry)
	}
	q.demand.mayChange()
	q.usage.Touch(now)
	s.beginGetting(q)
	c.session = s
	return c, true
}

// GroupHolders appends the next messages, from a record on, that hold back their groups: they are unsettled or wait for a retry.
func (q *Queue) GroupHolders(dst []segment.LSN, from segment.LSN) ([]segment.LSN, error) {
	if !q.deleted {
		for e := range q.lanes.scan(from, blockingStates, scanBatch) {
			dst = append(dst, e.LSN)
		}
	}
	return dst, q.Err()
}

// HoldsGroup reports whether a message is one of the [Queue.GroupHolders].
func (q *Queue) HoldsGroup(lsn segment.LSN) bool { return !q.deleted && q.lanes.blocksGroup(lsn) }

// By is the consumer that the log names for the move.
func (c *Claim) By() *ConsumerRef { return c.session.refOf(c.queue, nil) }

// Finish removes the message, after the log has taken the move. It counts as a basic.get and an ack.
func (c *Claim) Finish() {
	c.queue.stats.countDelivery(c.session, true, false, c.redelivered)
	c.queue.stats.countAcked(c.session)
	c.queue.removeLogged(c.entry, segment.RemovedMoved)
}

// Ack removes the message, after the log has taken its ack. Its delivery was counted when the client fetched it.
func (c *Claim) Ack() {
	c.queue.stats.countAcked(c.session)
	c.queue.removeLogged(c.entry, segment.RemovedAcked)
}

// Discard removes the message, after the log has taken its cancellation.
func (c *Claim) Discard() { c.queue.removeLogged(c.entry, segment.RemovedCancelled) }

// Release returns the message as it was.
func (c *Claim) Release() { c.queue.putBack(c.entry, false) }
