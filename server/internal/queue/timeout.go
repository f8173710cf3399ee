package queue

import (
	"iter"
	"math"

	"github.com/millrace-mq/millrace/index"
)

// A delivery that is not settled in time is taken from its consumer (CONS-12). Deliveries have no timers, only a timestamp that the broker
// checks periodically. A later delivery cannot be overdue before the shortest timeout has passed, which bounds the next check.

// maxCheckDelay bounds how late a timeout is noticed. minCheckInterval bounds the rate of checks, because the shortest timeout may belong
// to a consumer that has left. Both are in ms.
const (
	maxCheckDelay    = 60_000
	minCheckInterval = 100
)

// Overdue is a delivery that timed out. If Consumer is nil, the caller must close the channel. A consumer that uses credit stays, and only
// the delivery with Tag is requeued. Any other is a quorum queue's consumer: it is cancelled, and all its deliveries are requeued.
type Overdue struct {
	Session  *Session
	Consumer *Consumer
	Tag      Tag
	Timeout  int64 // the timeout that passed, in ms
}

// Late reports whether the consumer has yet to settle deliveries that have timed out.
func (c *Consumer) Late() bool { return c.late > 0 }

// noteTimeout registers an ack timeout in ms; 0 or less is no limit.
func (a *Agenda) noteTimeout(timeout int64) {
	if timeout > 0 && (a.minTimeout == 0 || timeout < a.minTimeout) {
		a.minTimeout = timeout
		a.nextCheck = 1 // at once, because earlier deliveries may already be overdue
		a.checkMoved = true
	}
}

// NextTimeoutCheck returns when to call CheckTimeouts, in ms; 0 is never.
func (a *Agenda) NextTimeoutCheck() int64 { return a.nextCheck }

// TakeSooner reports whether NextTimeoutCheck has moved earlier since the last call.
func (a *Agenda) TakeSooner() bool { return take(&a.checkMoved) }

// timeoutBatch bounds the deliveries that one check requeues. A consumer without a prefetch limit may have millions.
const timeoutBatch = 16 << 10

// CheckTimeouts handles the overdue deliveries of channels, which must yield all sessions. If it stops at timeoutBatch, the next check is
// due at once.
func (a *Agenda) CheckTimeouts(now int64, channels iter.Seq[*Session], late func(Overdue)) {
	next, limit := now+a.minTimeout, timeoutBatch
	for s := range channels {
		next = min(next, s.checkTimeouts(now, a.minTimeout, late, &limit))
		if limit <= 0 {
			a.nextCheck = now
			return
		}
	}
	a.nextCheck = max(next, now+min(max(a.minTimeout/10+1, minCheckInterval), maxCheckDelay))
}

// checkTimeouts handles overdue deliveries until limit is used up. It returns the earliest time at which another can be overdue.
func (s *Session) checkTimeouts(now, shortest int64, late func(Overdue), limit *int) (next int64) {
	for {
		s.requeueTimedOut(limit)
		if *limit <= 0 {
			return now
		}
		if next = s.findOverdue(now, shortest, late, limit); *limit <= 0 {
			return now
		}
		if s.unacked.timedOut == nil {
			return next
		}
	}
}

// findOverdue checks deliveries in order, until a consumer times out or limit is used up.
func (s *Session) findOverdue(now, shortest int64, late func(Overdue), limit *int) (next int64) {
	next = now + shortest
	more := func() bool { return !s.closing && s.unacked.timedOut == nil && *limit > 0 }
	for _, p := range s.unacked.old {
		i := p.next(0, p.returned)
		if i >= p.n {
			continue
		}
		since, timeout := int64(p.since.at(i)), p.minTimeout()
		switch {
		case since+shortest > now:
			return min(next, since+shortest) // the remaining deliveries are newer
		case timeout <= 0:
			continue
		case since+timeout > now:
			next = min(next, since+timeout)
			continue
		}
		for ; i < p.n && more(); i = p.next(i+1, p.returned) {
			u := p.unpack(i)
			next = min(next, s.checkTimeout(&u, now, late, limit))
		}
	}
	for i := 0; i < s.unacked.recent.len() && more(); i++ {
		u := s.unacked.recent.at(i)
		if u.since+shortest > now {
			return min(next, u.since+shortest)
		}
		next = min(next, s.checkTimeout(u, now, late, limit))
	}
	return next
}

// checkTimeout handles an overdue delivery, or returns its deadline. Without one, it returns math.MaxInt64.
func (s *Session) checkTimeout(u *unsettled, now int64, late func(Overdue), limit *int) int64 {
	if !u.outstanding() || u.returned {
		return math.MaxInt64
	}
	timeout := u.timeout()
	switch {
	case timeout <= 0:
	case u.since+timeout > now:
		return u.since + timeout
	case u.consumer.UsesCredit():
		*limit--
		late(Overdue{Session: s, Consumer: u.consumer, Tag: u.tag, Timeout: timeout})
		s.unacked.one(u.tag, false, s.timeOut)
	case u.queue.Quorum && u.consumer == nil: // by basic.get
		s.unacked.one(u.tag, false, s.timeOut)
	case u.queue.Quorum:
		if u.consumer.queue != nil {
			late(Overdue{Session: s, Consumer: u.consumer, Timeout: timeout})
			u.consumer.Withdraw()
		}
		s.unacked.timedOut, s.unacked.requeuedTo = u.consumer, 0
	default:
		s.closing = true // report it once; the connection closes the channel later
		late(Overdue{Session: s, Timeout: timeout})
	}
	return math.MaxInt64
}

// requeueTimedOut requeues the deliveries of a consumer that was cancelled for a timeout.
func (s *Session) requeueTimedOut(limit *int) {
	h := &s.unacked
	if h.timedOut == nil {
		return
	}
	var more bool
	h.requeuedTo, more = h.after(h.requeuedTo, *limit, func(u *unsettled) {
		*limit--
		if u.consumer == h.timedOut {
			s.timeOut(u)
		}
	})
	if !more {
		s.endWithdrawal(h.timedOut)
		h.timedOut = nil
	}
}

// minTimeout returns the shortest timeout of the packed deliveries, or 0 if none has one.
func (p *packed) minTimeout() (shortest int64) {
	for _, s := range p.from {
		u := unsettled{queue: s.queue, consumer: s.consumer}
		if timeout := u.timeout(); timeout > 0 && (shortest == 0 || timeout < shortest) {
			shortest = timeout
		}
	}
	return shortest
}

// timeout returns the delivery's ack timeout in ms; 0 or less is no limit.
func (u *unsettled) timeout() int64 {
	if u.consumer != nil && u.consumer.AckTimeout != 0 {
		return u.consumer.AckTimeout
	}
	return u.queue.rules.AckTimeout
}

// A delivery that has timed out is late. Its message is back in the queue, but the client still has it and may settle it. Until then the
// consumer gets nothing, because further deliveries would only wait behind the late ones and time out too.
//
// A late ack still removes the message. Otherwise a message that takes longer than the timeout would be processed for ever. If another
// consumer has the message by then, that one decides, unless it times out too.

// timeOut returns an overdue delivery to its queue.
func (s *Session) timeOut(u *unsettled) {
	if u.returned {
		return
	}
	o := s.classify(u, timedOut)
	if u.returned, u.late = true, true; u.consumer != nil {
		u.consumer.late++
	}
	u.queue.requeue(u, o, s.refOf(u.queue, u.consumer), &unlogged)
}

// settleLate prepares a late delivery for its outcome.
func (u *unsettled) settleLate(o Outcome) {
	if (o == Acked || o == Rejected) && u.reclaim() {
		return
	}
	u.endLateness()
	if q := u.queue; o == Acked && u.state() == index.StateTaken {
		q.ackedLate.add(u.entry.lsn)
	}
}

// Reclaim takes the message of a late delivery from its queue again, unless another consumer has it. A transaction can then settle it.
func (s *Session) Reclaim(tag Tag) {
	s.unacked.one(tag, false, func(u *unsettled) { u.reclaim() })
}

// reclaimable reports whether the delivery is late, and its message waits for another delivery.
func (u *unsettled) reclaimable() bool {
	return u.late && u.state()&(readyStates|index.StatesRetrying) != 0
}

func (u *unsettled) reclaim() bool {
	if !u.reclaimable() {
		return false
	}
	q, state := u.queue, u.state()
	q.stats.changing()
	q.lanes.of(u.entry.level).take(u.entry.position, state)
	q.agenda.schedule(q) // a due message may have its turn now
	u.returned = false
	u.endLateness()
	return true
}

// state returns the state of a late delivery's message. It is 0 if the message has left, or must not be touched now.
func (u *unsettled) state() index.States {
	if q := u.queue; !q.deleted && q.seeking == NotSeeking {
		if e, state := q.lanes.of(u.entry.level).Lookup(u.entry.lsn); e.Position == u.entry.position {
			return state
		}
	}
	return 0
}

func (u *unsettled) endLateness() {
	if u.late = false; u.consumer != nil {
		u.consumer.late--
	}
}
