package queue

import (
	"math"

	"github.com/millrace-mq/millrace/segment"
)

// reservation is a run of deliveries that an open transaction has settled. They cannot be settled again, and still use their credit.
type reservation struct {
	from, to Tag
	outcome  Outcome
	logged   Settlement // zero unless the commit logs a settlement
}

// reservations are in the order in which they were made.
type reservations []reservation

func (r *reservations) add(tag Tag, o Outcome, logged Settlement) {
	if last := len(*r) - 1; last >= 0 {
		if l := &(*r)[last]; tag == l.to+1 && o == l.outcome && logged == l.logged {
			l.to = tag
			return
		}
	}
	*r = append(*r, reservation{tag, tag, o, logged})
}

// Reservations is how many deliveries the open transaction settles.
func (s *Session) Reservations() (n int) {
	for _, r := range s.reserved {
		n += int(r.to - r.from + 1)
	}
	return n
}

// eachReserved calls do for each delivery that is reserved.
func (s *Session) eachReserved(do func(r *reservation, u *unsettled)) {
	for i := range s.reserved {
		r := &s.reserved[i]
		for tag := r.from; tag <= r.to; tag++ {
			s.unacked.one(tag, true, func(u *unsettled) { do(r, u) })
		}
	}
}

// Reserve notes a settlement for Commit, with the meaning of Settle's arguments and its errors.
func (s *Session) Reserve(tag Tag, multiple bool, o Outcome) error {
	reserve := func(u *unsettled) {
		o := o.resolve(u.queue)
		if o == Acked || o == Rejected {
			u.reclaim()
		}
		u.reserved = true
		s.reserved.add(u.tag, o, unlogged)
	}
	if !multiple {
		if !s.unacked.one(tag, false, reserve) {
			return ErrUnknownTag
		}
		return nil
	}
	upTo, err := s.UpTo(tag)
	if err == nil {
		s.unacked.upTo(upTo, math.MaxInt, reserve)
	}
	return err
}

// Reserved calls yield for each reserved settlement that the log must know about, with the consumer that had the message. It is called
// once, and what it yields must be in the log before Commit.
func (s *Session) Reserved(yield func(q *Queue, by *ConsumerRef, what Settlement, lsn segment.LSN)) {
	var known reservations
	s.eachReserved(func(r *reservation, u *unsettled) {
		var what Settlement
		if q := u.queue; !u.returned && !u.entry.transient && q.Durable && !q.deleted {
			if what = q.settlementOf(u, r.outcome); what.Reason != 0 {
				yield(q, s.refOf(q, u.consumer), what, u.entry.lsn)
			}
		}
		known.add(u.tag, r.outcome, what)
	})
	s.reserved = known
}

// settlementOf returns the settlement that a transaction must log to make an outcome durable. It is zero for an uncounted return.
func (q *Queue) settlementOf(u *unsettled, o Outcome) Settlement {
	cause := CauseRejected
	switch o {
	case Rejected:
		if q.rules.RetryDelays == "" || !u.mayFail() {
			break
		}
		l := q.lanes.of(u.entry.level)
		current, ok := l.Entry(u.entry.position)
		if !ok {
			return Settlement{}
		}
		if wait := q.waits.afterReject(&current, l); wait != 0 {
			return Settlement{Reason: segment.SettleWait, Wait: wait}
		}
	case Acked, Lost, Filtered, Undeliverable:
		return removalOf(o.removal())
	case Returned, Failed:
		current, ok := q.lanes.of(u.entry.level).Entry(u.entry.position)
		if !ok || !q.rules.countsReturns(u) || u.consumer != nil && u.consumer.Transfers {
			return Settlement{}
		}
		returns := countReturn(u.fails(o))(current.Returns)
		if !q.exhausted(u.entry, returns, u.fails(o)) {
			return q.waits.afterReturn(u, returns, u.fails(o))
		}
		cause = CauseDeliveryLimit
	default:
		return Settlement{}
	}
	if q.rules.DeadLetters {
		return deadOf(cause) // the entry leaves later, in one batch with its dead letter
	}
	return removalOf(cause.removal())
}

// CommitTransaction is Commit for settlements that the client has chosen to commit together.
func (s *Session) CommitTransaction() {
	before := s.Unsettled()
	s.Commit()
	if settled := before - s.Unsettled(); settled > 0 {
		s.noteBatch(settled)
	}
}

// Commit makes the reserved settlements take effect.
func (s *Session) Commit() {
	s.eachReserved(func(r *reservation, u *unsettled) {
		u.reserved = false
		s.settle(u, r.outcome, &r.logged) // the queue's rules may have changed since Reserved
	})
	s.reserved = s.reserved[:0]
	s.unacked.trim()
}

// Rollback forgets the reserved settlements: the deliveries stay with the channel (TX-02).
func (s *Session) Rollback() {
	s.eachReserved(func(_ *reservation, u *unsettled) { u.reserved = false })
	s.reserved = s.reserved[:0]
}
