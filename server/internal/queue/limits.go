package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Limits is the part of a queue that applies its length limits, and knows how much room it has. Guarded by the state lock.
type Limits struct {
	q       *Queue
	arrived uint32 // new messages with a deadline or under a limit, not yet offered to consumers: see pressed
	behind  bool   // the turn's budget ran out while the queue exceeded its limits
}

// Limits returns the queue's length limits.
func (q *Queue) Limits() *Limits { return &q.limits }

// catchUp drops the messages that an earlier turn had no budget for, and reports whether it has finished.
func (ls *Limits) catchUp() bool {
	if ls.behind {
		ls.apply()
	}
	return !ls.behind
}

// catchUpForGet is catchUp for a get. The next dispatch still checks the limits before it delivers.
func (ls *Limits) catchUpForGet() bool { return !ls.behind || !ls.q.rules.limited() || ls.enforce() }

// apply drops the messages that exceed the limits, and leaves those that it has no budget for to catchUp.
func (ls *Limits) apply() { ls.behind = ls.q.rules.limited() && !ls.enforce() }

// limitedStates returns the states of the messages that count towards the length limits. A scheduled message counts from its due time.
// A queue that refuses publishes keeps room for it, because it cannot refuse it then.
func (r *Rules) limitedStates() index.States {
	if r.Rejects {
		return readyStates | index.StateScheduled
	}
	return readyStates
}

// sparesRetried reports whether the length limits ignore retried messages even when they are ready.
func (ls *Limits) sparesRetried() bool {
	return ls.q.waits.inUse() && ls.q.rules.parks() && ls.q.rules.limited()
}

// Length returns the number and the bytes of the messages that count towards the length limits.
func (ls *Limits) Length() (messages int, bytes int64) {
	q := ls.q
	messages, bytes = q.waits.count(q.rules.limitedStates())
	if ls.sparesRetried() {
		for l := range q.lanes.each {
			n, size := l.ReadyRetried()
			messages, bytes = messages-n, bytes-size
		}
	}
	return messages + q.lanes.ready(), bytes + q.lanes.readyBytes()
}

// Overflows reports whether a client's queue is about to drop messages, because its consumers cannot take all that exceed its length limits.
func (ls *Limits) Overflows() bool {
	q := ls.q
	if q.deleted || !q.allowsScheduling() || q.rules.Rejects || !ls.exceeded() {
		return false
	}
	staying := ls.Room().staying
	return !q.rules.Allows(staying.Messages, staying.Bytes)
}

// counts reports whether Length includes a message.
func (ls *Limits) counts(e *index.Entry, state index.States) bool {
	return state&ls.q.rules.limitedStates() != 0 && (!e.Wait.Retried() || !ls.sparesRetried())
}

// takeExcess takes the message that enforce drops next.
func (ls *Limits) takeExcess() (from *lane, e index.Entry, ok bool) {
	q := ls.q
	var state index.States
	for l := range q.lanes.each {
		if !q.waits.inUse() && !q.rules.DropsLowest && l.Ready() > 0 { // the common case needs no comparison
			e, ok = l.Next()
			return l, e, ok
		}
		if first, itsState := l.firstInTurn(ls.sparesRetried()); itsState != 0 {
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

// enforce drops ready messages until the queue is within its limits: from the head (LEN-02), or with DropsLowest from the lowest
// priority. It returns false if the turn's budget runs out first.
func (ls *Limits) enforce() bool {
	q := ls.q
	for messages, bytes := q.grace.allowance(q); ls.exceededBy(messages, bytes); {
		if !q.spendBudget() {
			return false
		}
		l, e, ok := ls.takeExcess()
		if !ok {
			break
		}
		q.die(l.entry(&e), CauseMaxLength, nil)
	}
	return true
}

func (ls *Limits) exceeded() bool { return ls.exceededBy(0, 0) }

// Admits reports whether further messages fit a queue that rejects publishes when it is full (LEN-03), even if no consumer takes any: see
// [Limits.Room]. Promised messages count too.
func (ls *Limits) Admits(more Load) bool { return !ls.q.rules.Rejects || ls.Holds(more) }

// Holds reports whether more messages stay within the length limits, whatever the queue does when it is full.
func (ls *Limits) Holds(more Load) bool {
	r := ls.q.rules
	has, hasBytes := ls.Length()
	more = more.Plus(ls.q.agenda.promised[ls.q])
	return r.Allows(has+more.Messages, hasBytes+more.Bytes)
}

// excess returns by how much the queue exceeds its length limits.
func (ls *Limits) excess() (messages int, bytes int64) {
	has, hasBytes := ls.Length()
	if limit := ls.q.rules.MaxLength; limit >= 0 {
		messages = int(max(int64(has)-limit, 0))
	}
	if limit := ls.q.rules.MaxBytes; limit >= 0 {
		bytes = max(hasBytes-limit, 0)
	}
	return messages, bytes
}

// exceededBy reports whether the queue's excess is larger than the given one.
func (ls *Limits) exceededBy(messages int, bytes int64) bool {
	overMessages, overBytes := ls.excess()
	return overMessages > messages || overBytes > bytes
}

// Fits reports whether the queue stays within its length limits if it gets more messages and loses those in some ranges.
func (ls *Limits) Fits(messages int, bytes int64, leaving []segment.Range) bool {
	has, hasBytes := ls.Length()
	messages, bytes = messages+has, bytes+hasBytes
	fits := func() bool { return ls.q.rules.Allows(messages, bytes) }
	for _, r := range leaving {
		for lsn := r.From; lsn <= r.To; lsn++ {
			if fits() {
				return true
			}
			if _, e, state := ls.q.lanes.lookup(lsn); ls.counts(&e, state) {
				messages, bytes = messages-1, bytes-int64(e.Size)
			}
		}
	}
	return fits()
}

// Allows reports whether a length is within the limits.
func (r *Rules) Allows(messages int, bytes int64) bool {
	return (r.MaxLength < 0 || int64(messages) <= r.MaxLength) && (r.MaxBytes < 0 || bytes <= r.MaxBytes)
}

// Promise reserves room for messages of prepared branches, because their commit cannot be refused: see [Limits.Admits]. Negative numbers
// release the room.
func (ls *Limits) Promise(messages int, bytes int64) {
	q, a := ls.q, ls.q.agenda
	p := a.promised[q].Plus(Load{messages, bytes})
	if p.Messages == 0 {
		delete(a.promised, q)
		return
	}
	if a.promised == nil {
		a.promised = make(map[*Queue]Load)
	}
	a.promised[q] = p
}

// Promised returns how many messages prepared branches hold for the queue.
func (ls *Limits) Promised() int { return ls.q.agenda.promised[ls.q].Messages }
