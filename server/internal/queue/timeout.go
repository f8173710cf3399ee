package queue

import (
	"iter"
	"math"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A delivery that is not settled in time is taken from its consumer (CONS-12). When that happens is looked
// after from outside now and then: a delivery notes when it was made and costs nothing more. What is handed
// out after a look cannot be overdue before the least patience that anybody has, so the time of the next
// look is known.

// lookPause is the longest time between the moment when a delivery is overdue and a look, in milliseconds, and
// lookLeast the shortest between two looks: the least patience may be that of somebody who has long gone.
const (
	lookPause = 60_000
	lookLeast = 100
)

// Overdue is a delivery that was not settled in time. If Consumer is nil, its channel must be closed.
// Otherwise it was of a quorum queue: the subscription has been ended, and everything that it held has gone
// back. A consumer that uses credit stays, and only the delivery with the Tag has gone back.
type Overdue struct {
	Session  *Session
	Consumer *Consumer
	Tag      Tag
	Timeout  int64 // that was at an end, in milliseconds
}

// Late reports whether the consumer has yet to settle deliveries that have timed out.
func (c *Consumer) Late() bool { return c.late > 0 }

// watch notes how long somebody is ready to wait; 0 and less is for ever.
func (a *Agenda) watch(patience int64) {
	if patience > 0 && (a.patience == 0 || patience < a.patience) {
		a.patience = patience
		a.look = 1 // at once: what was handed out before may be overdue already
		a.sooner = true
	}
}

// NextTimeoutCheck is when Look should be called, in milliseconds; 0 is never.
func (a *Agenda) NextTimeoutCheck() int64 { return a.look }

// TakeSooner reports whether the time of the next look has come nearer since the last call.
func (a *Agenda) TakeSooner() bool { return take(&a.sooner) }

// takenBackAtOnce is how many deliveries a Look goes through to take them back: a consumer without a limit may hold millions.
const takenBackAtOnce = 16 << 10

// CheckTimeouts finds what is overdue among what the channels hold, which must be all channels, and the time of the
// next look. That is at once when there is more to be taken back than should be done while others wait.
func (a *Agenda) CheckTimeouts(now int64, channels iter.Seq[*Session], late func(Overdue)) {
	next, most := now+a.patience, takenBackAtOnce
	for s := range channels {
		next = min(next, s.look(now, a.patience, late, &most))
		if most <= 0 {
			a.look = now
			return
		}
	}
	a.look = max(next, now+min(max(a.patience/10+1, lookLeast), lookPause))
}

// look returns a time before which nothing more is overdue. It counts down most, and ends when that is at an end.
func (s *Session) look(now, least int64, late func(Overdue), most *int) (next int64) {
	for {
		if s.takeBack(most); *most <= 0 {
			return now
		}
		if next = s.find(now, least, late, most); *most <= 0 {
			return now
		}
		if s.held.late == nil {
			return next
		}
	}
}

// find looks for what is overdue, until a consumer turns out to be late or most has been counted down.
func (s *Session) find(now, least int64, late func(Overdue), most *int) (next int64) {
	next = now + least
	goesOn := func() bool { return !s.doomed && s.held.late == nil && *most > 0 }
	for _, p := range s.held.old {
		i := p.next(0, p.returned)
		if i >= p.n {
			continue
		}
		since, patience := int64(p.since.at(i)), p.patience()
		switch {
		case since+least > now:
			return min(next, since+least) // those behind it came later
		case patience <= 0:
			continue
		case since+patience > now:
			next = min(next, since+patience)
			continue
		}
		for ; i < p.n && goesOn(); i = p.next(i+1, p.returned) {
			u := p.unpack(i)
			next = min(next, s.checkTimeout(&u, now, late, most))
		}
	}
	for i := 0; i < s.held.recent.len() && goesOn(); i++ {
		u := s.held.recent.at(i)
		if u.since+least > now {
			return min(next, u.since+least)
		}
		next = min(next, s.checkTimeout(u, now, late, most))
	}
	return next
}

// checkTimeout handles an overdue delivery, or returns its deadline. Without one, it returns math.MaxInt64.
func (s *Session) checkTimeout(u *unsettled, now int64, late func(Overdue), most *int) int64 {
	if !u.outstanding() || u.returned {
		return math.MaxInt64
	}
	patience := u.patience()
	switch {
	case patience <= 0:
	case u.since+patience > now:
		return u.since + patience
	case u.consumer.UsesCredit():
		*most--
		late(Overdue{Session: s, Consumer: u.consumer, Tag: u.tag, Timeout: patience})
		s.held.one(u.tag, false, s.timeOut)
	case u.queue.Quorum && u.consumer == nil: // by basic.get
		s.held.one(u.tag, false, s.timeOut)
	case u.queue.Quorum:
		if u.consumer.queue != nil {
			late(Overdue{Session: s, Consumer: u.consumer, Timeout: patience})
			u.consumer.Cancel()
		}
		s.held.late, s.held.lateTo = u.consumer, 0
	default:
		s.doomed = true // said once: the channel is closed by its connection, in its own time
		late(Overdue{Session: s, Timeout: patience})
	}
	return math.MaxInt64
}

// takeBack returns what a late consumer held, whose subscription has ended.
func (s *Session) takeBack(most *int) {
	h := &s.held
	if h.late == nil {
		return
	}
	var more bool
	h.lateTo, more = h.behind(h.lateTo, *most, func(u *unsettled) {
		*most--
		if u.consumer == h.late {
			s.timeOut(u)
		}
	})
	if !more {
		h.late = nil
	}
}

// patience is the least that there is for any of them, 0 if there is none.
func (p *packed) patience() (least int64) {
	for _, s := range p.from {
		u := unsettled{queue: s.queue, consumer: s.consumer}
		if patience := u.patience(); patience > 0 && (least == 0 || patience < least) {
			least = patience
		}
	}
	return least
}

// patience is how long a delivery that is outstanding may be unsettled, in milliseconds; 0 and less is for ever.
func (u *unsettled) patience() int64 {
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
	o := s.judge(u, timedOut)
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
		if q.ackedLate == nil {
			q.ackedLate = make(map[segment.LSN]bool)
		}
		q.ackedLate[u.entry.lsn] = true
	}
}

// Reclaim takes the message of a late delivery from its queue again, unless another consumer has it. A transaction can then settle it.
func (s *Session) Reclaim(tag Tag) {
	s.held.one(tag, false, func(u *unsettled) { u.reclaim() })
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

// forgetLateAck is called for an entry that leaves the queue.
func (q *Queue) forgetLateAck(lsn segment.LSN) {
	if delete(q.ackedLate, lsn); len(q.ackedLate) == 0 {
		q.ackedLate = nil
	}
}
