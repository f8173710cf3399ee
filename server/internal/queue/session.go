package queue

import (
	"cmp"
	"math"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
)

// Tag is a delivery tag: per channel, from 1, one more for every delivery (ACK-01).
type Tag uint64

// Delivery is a message on its way to a consumer.
type Delivery struct {
	Session     *Session
	Consumer    *Consumer
	Annotations *Annotations // nil unless a consumer has annotated the message
	Tag         Tag
	LSN         segment.LSN
	Size        uint32  // of the body, in bytes
	Remaining   uint32  // ready messages left in the queue; of a basic.get only (Consumer is nil)
	Returns     Returns // where they are counted (QQ-02)
	Retries     uint8   // how many steps of Rules.RetryDelays the message has waited for
	Redelivered bool
	// InDoubt reports that an application may have processed the message, even if no delivery has failed.
	InDoubt bool
}

// Outlet is a connection as a queue sees it. Both methods are called with the state lock held: they
// must not block and must not call back.
type Outlet interface {
	// Room reports whether another delivery may be made. When there is room again, the connection says
	// so with [Session.Resume] on its channels.
	Room() bool
	// Deliver notes a delivery to be sent, in this order.
	Deliver(Delivery)
}

// Outcome is what a client says of a delivery.
type Outcome uint8

// The outcomes of a delivery.
const (
	Acked         Outcome = iota // done with it
	Rejected                     // not wanted (ACK-05); it is tried again only if the queue has retry delays
	Returned                     // back to the queue (ACK-04)
	Failed                       // back to the queue too, but counts as a failure (QQ-04)
	Lost                         // it is damaged in the log, so nobody will ever get it
	Unread                       // the disk did not give it: back to the queue, to be tried again later
	Shown                        // an operator only looked at it: back to the queue as redelivered, but no delivery is counted
	Interrupted                  // the broker stops: back to the queue without being counted, as after a crash
	Released                     // back to the queue as it was: it is neither marked as redelivered nor counted
	Filtered                     // not sent, because the subscriber that owns the queue does not want it; otherwise like Acked
	Undeliverable                // it can never be sent to the subscriber that owns the queue; like Rejected, without retries
	Untouched                    // back to the queue at once; it counts as a delivery, but never as a failure
	Closed                       // the client closed in order without settling it; see failure.go
	Abandoned                    // the client was lost or cut off before it settled it; likewise
	Declined                     // the client cannot take it, but others may: see declines.go
	Unsent                       // like Declined, but the broker has found that out, and has sent nothing
	timedOut                     // the client did not settle it in time; likewise
)

func (o Outcome) requeues() bool {
	return o == Returned || o == Failed || o == Untouched || o == Interrupted
}

// removal returns the cause for an entry that leaves its queue with this outcome.
func (o Outcome) removal() segment.RemovalCause {
	switch o {
	case Rejected:
		return segment.RemovedRejected
	case Lost:
		return segment.RemovedDamaged
	case Filtered:
		return segment.RemovedFiltered
	case Undeliverable:
		return segment.RemovedUndeliverable
	}
	return segment.RemovedAcked
}

// User is who a connection speaks for.
type User struct {
	Name string
	// Peer is the address that it connects from, Connection the name that the client gave its connection; for the
	// log, and empty where they are not known.
	Peer, Connection string
}

// Session is the consuming side of one channel of a connection: its delivery tags and what it holds unsettled.
// Owned by the virtual host's state lock.
type Session struct {
	// Number is the channel's number on its connection. Immutable.
	Number uint16
	// Protocol is that of the client, for metrics. Immutable.
	Protocol Protocol
	// User is whom the log names as the one who settles. Immutable.
	User *User
	// Window is used by protocols that have one.
	Window Window

	outlet    Outlet
	last      Tag
	consumers []*Consumer
	held      holding
	limit     int // of all consumers together; 0 is no limit (QOS-03)
	consumed  int // held by consumers that share it; basic.get does not count (QOS-04)
	reserved  reservations
	doomed    bool // somebody has been told to close it
	closed    bool
	recovers  bool // some of what it holds has returned, the rest will: it gets nothing until then

	stalled atomic.Bool // see SetStalled

	counts Counts // without Published, which the broker counts

	getters map[*Queue]*ConsumerRef // the durable queues that basic.get took something of, and how the log names the channel
	sweep   int                     // length of getters at which those of deleted queues are forgotten
}

// NewSession makes a session whose deliveries go to outlet.
func NewSession(number uint16, outlet Outlet) *Session {
	return &Session{Number: number, outlet: outlet}
}

// Outlet is where the channel's deliveries go.
func (s *Session) Outlet() Outlet { return s.outlet }

// unsettled is a delivery whose outcome is not known yet.
type unsettled struct {
	tag      Tag
	queue    *Queue // nil: settled, waits for its predecessors to leave the deque
	consumer *Consumer
	entry    entry
	since    int64 // when it was handed out, in ms
	reserved bool  // settled by a transaction that is not committed yet
	returned bool  // went back to its queue, which the client may not know: to settle it has no effect
	late     bool  // returned by a timeout, so that an ack still counts: see timeout.go
}

// outstanding reports whether the delivery can be settled.
func (u *unsettled) outstanding() bool { return u.queue != nil && !u.reserved }

// SetLimit sets the limit that all consumers of the channel share; 0 is none. It takes effect at once
// (QOS-05).
func (s *Session) SetLimit(limit int) {
	s.limit = limit
	s.Resume()
}

// SetStalled stops or allows deliveries to the consumers that use credit, while the client takes nothing more on this channel. It needs no
// lock. Resume must follow the end of a stall.
func (s *Session) SetStalled(stalled bool) { s.stalled.Store(stalled) }

// Resume says that the channel may be able to take deliveries again.
func (s *Session) Resume() {
	for _, c := range s.consumers {
		c.wake()
	}
}

// Consumers are the subscriptions of the channel. The slice is the session's.
func (s *Session) Consumers() []*Consumer { return s.consumers }

// Limit is what SetLimit has set.
func (s *Session) Limit() int { return s.limit }

// AckSlack returns how many acks may be late without holding up a delivery: a third of the lowest prefetch limit.
func (s *Session) AckSlack() int {
	const maxConsumers = 1000 // bounds the time under the lock
	if len(s.consumers) > maxConsumers {
		return 0
	}
	lowest := cmp.Or(s.limit, math.MaxInt)
	for _, c := range s.consumers {
		if c.queue != nil && c.queue.rules.Groups { // a group's next message waits for the ack
			return 0
		}
		lowest = min(lowest, cmp.Or(c.Limit, lowest))
	}
	return lowest / 3
}

// Unsettled is the number of deliveries whose outcome is not known.
func (s *Session) Unsettled() int { return s.held.len() }

// UnsettledBytes estimates the memory that the channel keeps for its unsettled deliveries.
func (s *Session) UnsettledBytes() int { return s.held.bytes() }

// Settle gives the outcome of one delivery, or with multiple of all up to it; tag 0 with multiple
// means all (ACK-02, ACK-03). A tag that is not outstanding changes nothing.
func (s *Session) Settle(tag Tag, multiple bool, o Outcome) error {
	if multiple {
		upTo, err := s.UpTo(tag)
		if err == nil {
			s.SettleUpTo(upTo, o, math.MaxInt)
		}
		return err
	}
	if s.held.packed == 0 { // as almost always
		u := s.held.recent.find(tag)
		if u == nil {
			return ErrUnknownTag
		}
		s.conclude(u, o, &unlogged)
		s.held.recent.live--
		s.held.recent.trim()
		return nil
	}
	if !s.held.one(tag, false, func(u *unsettled) { s.conclude(u, o, &unlogged) }) {
		return ErrUnknownTag
	}
	s.held.trim()
	return nil
}

// UpTo returns the last delivery that a settlement of multiple ones names; tag 0 means all.
func (s *Session) UpTo(tag Tag) (Tag, error) {
	if tag == 0 {
		return s.last, nil
	}
	if !s.held.has(tag) {
		return 0, ErrUnknownTag
	}
	return tag, nil
}

// Last is the tag of the last delivery.
func (s *Session) Last() Tag { return s.last }

// SettleUpTo gives the outcome of at most so many deliveries up to one, the oldest first. It reports whether there are
// more: others can be let at the queues before it is called again.
func (s *Session) SettleUpTo(upTo Tag, o Outcome, most int) (more bool) {
	more = s.held.upTo(upTo, most, func(u *unsettled) { s.conclude(u, o, &unlogged) })
	s.held.trim()
	return more
}

// Recover returns everything unsettled to its queue, to be delivered again (ACK-06).
func (s *Session) Recover() { s.RecoverUpTo(s.last, math.MaxInt) }

// RecoverUpTo returns at most so many deliveries up to one, which should be the last when it is called first. It reports
// whether there are more; the channel gets nothing before there are none.
func (s *Session) RecoverUpTo(upTo Tag, most int) (more bool) {
	s.recovers = s.SettleUpTo(upTo, Returned, most)
	if !s.recovers {
		s.Resume()
	}
	return s.recovers
}

// Close ends the channel: its consumers are cancelled and what it holds returns to the queues (ERR-05),
// also what an open transaction had settled (TX-03).
func (s *Session) Close() { s.CloseSome(Abandoned, math.MaxInt) }

// CloseSome is Close, but returns at most so many deliveries, with the outcome Closed, Abandoned or Interrupted. It reports whether there
// are more.
func (s *Session) CloseSome(o Outcome, most int) (more bool) {
	if !s.closed {
		s.closed, s.doomed = true, true
		s.Rollback()
		for len(s.consumers) > 0 {
			s.consumers[0].Cancel()
		}
	}
	return s.SettleUpTo(s.last, o, most)
}

// conclude applies the outcome and gives the credit back. logged is what a transaction has already put in the log.
func (s *Session) conclude(u *unsettled, o Outcome, logged *Settlement) {
	q, c := u.queue, u.consumer
	by := s.refOf(q, c)
	if o != Acked && logged == &unlogged {
		o = u.afterCancel(o)
	}
	if o = s.judge(u, q.rules.resolve(o)); u.late {
		u.settleLate(o)
	}
	switch {
	case o == Acked || o == Filtered:
		q.stats.countAcked(s)
	case o != Rejected && o != Undeliverable:
	case o == Rejected && !u.returned && u.mayFail() && q.waits.retryRejected(u.entry, by, logged):
		u.returned = true
	case !q.rules.DeadLetters:
		q.stats.countDead(CauseRejected)
	}
	switch {
	case u.returned:
		if c != nil && c.Reading != nil {
			s.concludeRead(u, o)
			return
		}
	case o.requeues() && c != nil && c.Transfers:
		q.putBack(u.entry, false)
	case o.requeues():
		q.requeue(u, o, by, logged)
	case o == Declined || o == Unsent:
		q.decline(u, o, by)
	case o == Shown:
		q.putBack(u.entry, true)
	case o == Released:
		q.putBack(u.entry, false)
		q.observers.offerReturned(u.entry)
	case o == Unread:
		q.postponed.add(q, u.entry)
	case (o == Rejected || o == Undeliverable) && q.rules.DeadLetters:
		q.giveUp(u.entry, CauseRejected, by, logged.Reason)
	case logged.Reason != 0 && logged.Reason.Removes():
		q.removeLogged(u.entry, o.removal())
	default:
		q.remove(u.entry, o.removal(), by)
	}
	u.queue, u.consumer = nil, nil
	if c == nil {
		return
	}
	c.unsettled--
	if !q.replicated {
		s.consumed--
	}
	if s.limit > 0 && s.consumed == s.limit-1 {
		s.Resume() // the shared limit may have held back every consumer of the channel
	} else if c.queue != nil {
		c.queue.wake()
	}
}

// NextTag takes the next delivery tag, for what is settled by being sent.
func (s *Session) NextTag() Tag {
	s.last++
	return s.last
}

func (s *Session) hold(u unsettled) {
	s.held.makeRoom()
	s.held.recent.push(u)
	if u.consumer != nil {
		u.consumer.unsettled++
		if !u.queue.replicated {
			s.consumed++
		}
	}
}

// forget removes a consumer that has ended.
func (s *Session) forget(c *Consumer) {
	c.queue = nil
	if i := slices.Index(s.consumers, c); i >= 0 {
		s.consumers = slices.Delete(s.consumers, i, i+1)
	}
}
