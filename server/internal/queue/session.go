package queue

import (
	"cmp"
	"math"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
)

// Tag is a delivery tag. Each channel numbers its deliveries from 1 (ACK-01).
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
	Returns     Returns // 0 unless the queue counts returns (QQ-02)
	Retries     uint8   // how many steps of Rules.RetryDelays the message has waited for
	Redelivered bool
	// InDoubt reports that an application may have processed the message, even if no delivery has failed.
	InDoubt bool
	// StillQueued reports that the message waits in its queue as an [AutoAck].
	StillQueued bool
}

// Outlet is a queue's view of a connection. Its methods run under the state lock, and must neither block nor call back.
type Outlet interface {
	// Room reports whether the connection can take another delivery. When it can again, it calls [Session.Resume] on its channels.
	Room() bool
	// KeepsUp reports whether a connection without room has been full for so short a time that it may take a message that would be lost.
	KeepsUp() bool
	// Deliver records a delivery. Deliveries must be sent in this order.
	Deliver(Delivery)
}

// Outcome is how a delivery is settled.
type Outcome uint8

// The outcomes of a delivery.
const (
	Acked         Outcome = iota // processed
	Rejected                     // not wanted (ACK-05); it is tried again only if the queue has retry delays
	Returned                     // back to the queue (ACK-04)
	Failed                       // back to the queue too, but counts as a failure (QQ-04)
	Lost                         // damaged in the log, so it is removed
	Unread                       // the disk read failed: back to the queue after a delay
	Shown                        // an operator only looked at it: back to the queue as redelivered, but no delivery is counted
	Interrupted                  // the broker stops: back to the queue without being counted, as after a crash
	Released                     // back to the queue as it was: it is neither marked as redelivered nor counted
	Filtered                     // not sent, because the subscriber that owns the queue does not want it; otherwise like Acked
	Undeliverable                // it can never be sent to the subscriber that owns the queue; like Rejected, without retries
	Untouched                    // back to the queue at once; it counts as a delivery, but never as a failure
	Closed                       // the client closed cleanly without settling it; see failure.go
	Abandoned                    // the client was lost or cut off before it settled it; likewise
	Declined                     // the client cannot take it, but others may: see declines.go
	Unsent                       // like Declined, but the broker decided that before sending it
	timedOut                     // the client did not settle it in time; see failure.go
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

// User identifies the user of a connection in the log.
type User struct {
	Name string
	// Peer is the client's address, and Connection the name that it gave its connection. Each is empty if unknown.
	Peer, Connection string
}

// Session is the consuming side of a channel: its delivery tags and unsettled deliveries. Guarded by the state lock.
type Session struct {
	// Number is the channel's number on its connection. Immutable.
	Number uint16
	// Protocol is that of the client, for metrics. Immutable.
	Protocol Protocol
	// User is logged with the session's settlements. Immutable.
	User *User
	// Window is used by protocols that have one.
	Window Window
	// Interrupted, unless nil, reports whether a node's stop or crash ends the session. Durable auto-delete queues then stay. Immutable.
	Interrupted func() bool

	outlet        Outlet
	last          Tag
	consumers     []*Consumer
	awaitedBy     []*Queue // see Consumer.Withdraw
	unacked       unackedList
	limit         int // of all consumers together; 0 is no limit (QOS-03)
	sharedUnacked int // deliveries that count towards limit; basic.get does not (QOS-04)
	reserved      reservations
	batch         batching
	windDown      *windingDown // nil unless the session winds down
	closing       bool         // closed, or its connection has been asked to close it
	closed        bool
	recovering    bool // a recover is unfinished, so deliveries pause

	stalled atomic.Bool // see SetStalled

	counts Counts // without Published, which the broker counts

	gotFrom *Queue                  // of the last basic.get, if that left messages
	getters map[*Queue]*ConsumerRef // by durable queue, for basic.get
	sweepAt int                     // size of getters at which deleted queues are removed
}

// NewSession makes a session whose deliveries go to outlet.
func NewSession(number uint16, outlet Outlet) *Session {
	return &Session{Number: number, outlet: outlet}
}

// Outlet is where the channel's deliveries go.
func (s *Session) Outlet() Outlet { return s.outlet }

// Closing reports whether the session is closed, or its connection has been asked to close it.
func (s *Session) Closing() bool { return s.closing }

// unsettled is a delivery whose outcome is not known yet.
type unsettled struct {
	tag      Tag
	queue    *Queue // nil: settled, waits for its predecessors to leave the deque
	consumer *Consumer
	entry    entry
	since    int64 // when it was handed out, in ms
	reserved bool  // settled by a transaction that is not committed yet
	returned bool  // already requeued, so settling it only restores credit
	late     bool  // returned by a timeout, so that an ack still counts: see timeout.go
}

// outstanding reports whether the delivery can be settled.
func (u *unsettled) outstanding() bool { return u.queue != nil && !u.reserved }

// SetLimit sets the prefetch limit that the channel's consumers share; 0 is none. It takes effect at once (QOS-05).
func (s *Session) SetLimit(limit int) {
	s.limit = limit
	s.Resume()
}

// SetStalled stops or allows deliveries to the consumers that use credit, while the client takes nothing more on this channel. It needs no
// lock. Resume must follow the end of a stall.
func (s *Session) SetStalled(stalled bool) { s.stalled.Store(stalled) }

// Resume is called when the channel may have room again.
func (s *Session) Resume() {
	for _, c := range s.consumers {
		c.wake()
	}
}

// Consumers returns the channel's subscriptions. The caller must not modify the slice.
func (s *Session) Consumers() []*Consumer { return s.consumers }

// Limit returns the shared prefetch limit.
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
func (s *Session) Unsettled() int { return s.unacked.len() }

// UnsettledBytes estimates the memory that the channel keeps for its unsettled deliveries.
func (s *Session) UnsettledBytes() int { return s.unacked.bytes() }

// Settle settles one delivery or, with multiple, all up to it; tag 0 then means all (ACK-02, ACK-03). An unknown tag changes nothing.
func (s *Session) Settle(tag Tag, multiple bool, o Outcome) error {
	if multiple {
		upTo, err := s.UpTo(tag)
		if err == nil {
			s.SettleUpTo(upTo, o, math.MaxInt)
		}
		return err
	}
	if s.batch.size != 0 {
		s.noteSingle(tag, o)
	}
	if s.unacked.packed == 0 { // the common case
		u := s.unacked.recent.find(tag)
		if u == nil {
			return ErrUnknownTag
		}
		s.settle(u, o, &unlogged)
		s.unacked.recent.live--
		s.unacked.recent.trim()
		return nil
	}
	if !s.unacked.one(tag, false, func(u *unsettled) { s.settle(u, o, &unlogged) }) {
		return ErrUnknownTag
	}
	s.unacked.trim()
	return nil
}

// UpTo validates the tag of a multiple settlement, and resolves 0 to the last tag.
func (s *Session) UpTo(tag Tag) (Tag, error) {
	if tag == 0 {
		return s.last, nil
	}
	if !s.unacked.has(tag) {
		return 0, ErrUnknownTag
	}
	return tag, nil
}

// Last is the tag of the last delivery.
func (s *Session) Last() Tag { return s.last }

// SettleUpTo settles at most limit deliveries up to a tag, oldest first. It reports whether more remain, so the caller can yield the lock.
func (s *Session) SettleUpTo(upTo Tag, o Outcome, limit int) (more bool) {
	before := s.Unsettled()
	more = s.unacked.upTo(upTo, limit, func(u *unsettled) { s.settle(u, o, &unlogged) })
	s.unacked.trim()
	if n := before - s.Unsettled(); o == Acked || s.batch.size == 0 {
		s.noteBatch(n)
	} else { // a client may give up a batch halfway, and then begins the next
		s.batch.singles = 0
	}
	return more
}

// Recover returns everything unsettled to its queue, to be delivered again (ACK-06).
func (s *Session) Recover() { s.RecoverUpTo(s.last, math.MaxInt) }

// RecoverUpTo requeues at most limit deliveries up to a tag, which should be Last as of the first call. It reports whether more remain.
// Deliveries to the channel pause until none do.
func (s *Session) RecoverUpTo(upTo Tag, limit int) (more bool) {
	s.recovering = s.SettleUpTo(upTo, Returned, limit)
	if !s.recovering {
		s.Resume()
	}
	return s.recovering
}

// Close cancels the channel's consumers and requeues its deliveries (ERR-05), including those that an open transaction settled (TX-03).
func (s *Session) Close() { s.CloseSome(Abandoned, math.MaxInt) }

// CloseSome is like Close, but requeues at most limit deliveries as Closed, Abandoned or Interrupted. It reports whether more remain.
func (s *Session) CloseSome(o Outcome, limit int) (more bool) {
	if !s.closed {
		s.closed, s.closing = true, true
		s.Rollback()
		for len(s.consumers) > 0 {
			s.consumers[0].Withdraw()
		}
	}
	if more = s.SettleUpTo(s.last, o, limit); !more {
		s.endWithdrawal(nil)
	}
	return more
}

// settle applies the outcome and gives the credit back. logged is what a transaction has already put in the log.
func (s *Session) settle(u *unsettled, o Outcome, logged *Settlement) {
	q, c := u.queue, u.consumer
	by := s.refOf(q, c)
	if s.windDown != nil {
		s.windDown.noteSettled(u, o)
	}
	if o != Acked && logged == &unlogged {
		o = u.afterCancel(o)
	}
	if o = s.classify(u, o.resolve(q)); u.late {
		u.settleLate(o)
	}
	switch {
	case u.returned && c.observes():
		if o == Acked {
			q.stats.countShownAcked(s)
		}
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
			s.settleCopy(u, o)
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
		q.dieLogged(u.entry, CauseRejected, by, logged.Reason)
	case logged.Reason != 0 && logged.Reason.Removes():
		q.removeLogged(u.entry, o.removal())
	default:
		q.remove(u.entry, o.removal(), by)
	}
	if q.backOff != nil && !o.requeues() {
		q.backOff.noteProgress()
	}
	u.queue, u.consumer = nil, nil
	if c == nil {
		return
	}
	c.unsettled--
	if !q.replicated {
		s.sharedUnacked--
	}
	if s.limit > 0 && s.sharedUnacked == s.limit-1 {
		s.Resume() // the shared limit may have held back every consumer of the channel
	} else if c.queue != nil {
		c.queue.wake()
	}
}

// NextTag allocates a delivery tag.
func (s *Session) NextTag() Tag {
	s.last++
	return s.last
}

func (s *Session) addUnacked(u unsettled) {
	s.unacked.makeRoom()
	s.unacked.recent.push(u)
	if u.consumer != nil {
		u.consumer.unsettled++
		if !u.queue.replicated {
			s.sharedUnacked++
		}
	}
}

// removeConsumer detaches an ended consumer from the session and from its queue.
func (s *Session) removeConsumer(c *Consumer) {
	c.queue = nil
	if i := slices.Index(s.consumers, c); i == 0 { // a close removes all from the front, which must not move the rest each time
		s.consumers[0], s.consumers = nil, s.consumers[1:]
	} else if i > 0 {
		s.consumers = slices.Delete(s.consumers, i, i+1)
	}
}
