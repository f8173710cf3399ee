package queue

import "github.com/millrace-mq/millrace/index"

// limitedStates returns the states of the messages that count towards the length limits. A scheduled message counts from its due time.
// A queue that refuses publishes keeps room for it, because it cannot refuse it then.
func (r *Rules) limitedStates() index.States {
	if r.Rejects {
		return readyStates | index.StateScheduled
	}
	return readyStates
}

// sparesRetried reports whether the length limits ignore retried messages even when they are ready.
func (q *Queue) sparesRetried() bool { return q.waits.inUse() && q.rules.parks() && q.rules.limited() }

// Length returns the number and the bytes of the messages that count towards the length limits.
func (q *Queue) Length() (messages int, bytes int64) {
	messages, bytes = q.waits.count(q.rules.limitedStates())
	if q.sparesRetried() {
		for l := range q.lanes.each {
			n, size := l.ReadyRetried()
			messages, bytes = messages-n, bytes-size
		}
	}
	return messages + q.lanes.ready(), bytes + q.lanes.readyBytes()
}

// Overflows reports whether a client's queue is about to drop messages, because its consumers cannot take all that exceed its length limits.
func (q *Queue) Overflows() bool {
	if q.deleted || !q.allowsScheduling() || q.rules.Rejects || !q.beyondLimits() {
		return false
	}
	staying := q.Room().staying
	return !q.rules.Allows(staying.Messages, staying.Bytes)
}

// countsForLength reports whether Length includes a message.
func (q *Queue) countsForLength(e *index.Entry, state index.States) bool {
	return state&q.rules.limitedStates() != 0 && (!e.Wait.Retried() || !q.sparesRetried())
}

// takeExcess takes the message that enforceLimits drops next.
func (q *Queue) takeExcess() (from *lane, e index.Entry, ok bool) {
	var state index.States
	for l := range q.lanes.each {
		if !q.waits.inUse() && !q.rules.DropsLowest && l.Ready() > 0 { // the common case needs no comparison
			e, ok = l.Next()
			return l, e, ok
		}
		if first, itsState := l.firstInTurn(q.sparesRetried()); itsState != 0 {
			if from, e, state = l, first, itsState; !q.rules.DropsLowest {
				break
			}
		}
	}
	if from == nil || q.Err() != nil {
		return nil, e, false
	}
	from.take(e.Position, state)
	return from, e, true
}

// enforceLimits drops ready messages until the queue is within its limits: from the head (LEN-02), or with DropsLowest from the lowest
// priority. It returns false if the turn's budget runs out first.
func (q *Queue) enforceLimits() bool {
	for messages, bytes := q.graceAllowance(); q.exceedsLimitsBy(messages, bytes); {
		if !q.spendBudget() {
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

// Admits reports whether further messages fit a queue that rejects publishes when it is full (LEN-03), even if no consumer takes any: see
// [Queue.Room]. Promised messages count too.
func (q *Queue) Admits(more Load) bool {
	r := q.rules
	if !r.Rejects {
		return true
	}
	has, hasBytes := q.Length()
	more = more.Plus(q.agenda.promised[q])
	return r.Allows(has+more.Messages, hasBytes+more.Bytes)
}

// excess returns by how much the queue exceeds its length limits.
func (q *Queue) excess() (messages int, bytes int64) {
	has, hasBytes := q.Length()
	if limit := q.rules.MaxLength; limit >= 0 {
		messages = int(max(int64(has)-limit, 0))
	}
	if limit := q.rules.MaxBytes; limit >= 0 {
		bytes = max(hasBytes-limit, 0)
	}
	return messages, bytes
}

// exceedsLimitsBy reports whether the queue's excess is larger than the given one.
func (q *Queue) exceedsLimitsBy(messages int, bytes int64) bool {
	overMessages, overBytes := q.excess()
	return overMessages > messages || overBytes > bytes
}
