package queue

import (
	"cmp"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Consumer is a channel's subscription to a queue. The exported fields are immutable; the state lock guards the rest.
type Consumer struct {
	// Tag is unique on its channel.
	Tag string
	// Session receives the deliveries.
	Session *Session
	// NoAck: a delivery is settled by being sent.
	NoAck bool
	// Exclusive: the queue may have no other consumer. Quorum queues ignore it (CONS-04).
	Exclusive bool
	// NeverFails: a delivery that returns to the queue does not count towards the delivery limit, and no delivery is retried after a wait.
	NeverFails bool
	// ReportsFailures: before the client closes, it settles the deliveries that its application has seen. The rest is prefetch.
	ReportsFailures bool
	// Limit is the most unsettled deliveries the consumer may hold; 0 is no limit (QOS-02).
	Limit int
	// Arguments of basic.consume, decoded.
	Arguments map[string]any
	// ConsumerRules are parsed from the arguments.
	ConsumerRules
	// Reading is set for a consumer of a stream, and for an observer of another queue.
	Reading *Reading
	// Gate is asked before each delivery, unless it is nil.
	Gate Gate
	// Selector, unless nil, says which messages the consumer wants. Only the broker can evaluate it: see [Agenda.TakeChoosing].
	Selector any
	// Browses: the consumer is shown the ready messages, later ones too, and takes none.
	Browses bool
	// Acquires: the browser may take the messages that it is shown. See [Queue.Acquire].
	Acquires bool
	// OwnsGroups: the consumer may hold several messages of a group at a time. See keys_groups_kept.go.
	OwnsGroups bool
	// Chunks: the consumer takes whole records of a stream. Consecutive deliveries with the same tag are one chunk, and cost one credit.
	Chunks bool
	// Link is opaque state of the front end.
	Link any

	name      string       // the queue's name; immutable after Consume
	queue     *Queue       // nil once it is cancelled or its queue deleted
	links     levelLinks   // owned by the queue's consumerSet
	ref       *ConsumerRef // nil if the queue's consumers are not logged
	unsettled int
	late      int // number of unsettled deliveries that have timed out
	progress  progress
	quota     *quota     // nil except between Ration and EndRation
	credit    *Credit    // nil unless it uses credit
	selection *selection // nil unless it takes messages from its queue, and has a selector or has declined one
	sizes     *sentSizes // nil unless its credit counts bytes as sent
	following following  // nil unless it browses
	acquiring *acquiring // nil unless it browses and acquires
	reserves  bool       // the last walk of the queue's line left it waiting for messages that it may want
	idle      bool       // it was part of the queue's demand at the last review
}

// quota limits the deliveries to a new consumer.
type quota struct {
	messages int
	bytes    int64 // of bodies
}

func (r *quota) usedUp() bool { return r != nil && (r.messages <= 0 || r.bytes <= 0) }

// Ration limits a new consumer to 64 messages or 64 KiB until [Consumer.EndRation]. Consumers that subscribe in the same
// read share the connection's buffer, and the first would otherwise fill it before the others exist.
func (c *Consumer) Ration() { c.quota = &quota{burstMessages, burstBytes} }

// EndRation lifts the limit set by Ration.
func (c *Consumer) EndRation() {
	if take(&c.quota).usedUp() {
		c.wake()
	}
}

// ConsumerRules are the options of a subscription. The zero value selects the defaults.
type ConsumerRules struct {
	// Priority: a consumer is served only if none of a higher priority has room (CONS-08).
	Priority int
	// AckTimeout overrides Rules.AckTimeout unless it is 0. It is in ms; a negative value means no limit (CONS-12).
	AckTimeout int64
	// Transfers: the consumer moves messages to another broker. It gets them as they are stored, and those that it does not ack
	// return as they were (see move.go). An auto-delete queue outlives it.
	Transfers bool
	// Federates: the consumer is the link of a federated queue, and its arguments have that queue's demand.
	Federates bool
}

// Queue is the queue consumed from, nil once the subscription has ended.
func (c *Consumer) Queue() *Queue { return c.queue }

// QueueName returns the queue's name, even after a cancel or a deletion. It needs no lock.
func (c *Consumer) QueueName() string { return c.name }

// Unsettled is how many deliveries the consumer holds.
func (c *Consumer) Unsettled() int { return c.unsettled }

// Active reports whether the consumer is subscribed and, under Rules.SingleActive, is the active one.
func (c *Consumer) Active() bool {
	return c.queue != nil && (!c.queue.rules.SingleActive || c.queue.consumers.singleActive() == c)
}

// FillWithNext fills the capacity of dst with the first ready messages of a consumer's queue, if it takes them in that order.
// A nil consumer stands for basic.get.
func (s *Session) FillWithNext(dst []segment.LSN, c *Consumer) []segment.LSN {
	q := s.gotFrom
	if c != nil {
		q = c.queue
	}
	if q == nil || q.deleted || q.rules.Groups || c != nil && (c.Reading != nil || c.Selector != nil || c.Browses) {
		return dst
	}
	for l, from := q.lanes.first(), segment.LSN(0); l != nil && len(dst) < cap(dst); {
		e, state := l.Seek(from, index.StateReady)
		if state == 0 {
			break
		}
		dst, from = append(dst, e.LSN), e.LSN+1
	}
	return dst
}

// Consume starts a subscription. The first delivery is made when the agenda is dispatched.
func (q *Queue) Consume(c *Consumer) error {
	switch {
	case c.Reading != nil && q.stream == nil:
		c.queue, c.name = q, q.Name
		q.observers.add(c)
		return nil
	case c.Selector != nil && q.rules.Groups:
		return ErrSelectorWithGroups
	case q.replicated:
		if c.Session.limit > 0 {
			return ErrSharedLimit
		}
		if q.stream != nil {
			if err := q.stream.subscribe(c); err != nil {
				return err
			}
		}
	case q.usage.exclusiveConsumer() != nil || c.Exclusive && (q.consumers.len() > 0 || q.rules.SingleActive): // SAC-03
		return ErrExclusiveUse
	case c.Exclusive:
		q.usage.setExclusiveConsumer(c)
	}
	c.queue, c.name = q, q.Name
	q.declines.restoreAside()
	q.agenda.noteTimeout(c.AckTimeout)
	q.consumers.add(c)
	q.backOff.noteConsumersChanged()
	q.stats.changing().Joined++
	q.agenda.consumers[c.Session.Protocol]++
	c.Session.consumers = append(c.Session.consumers, c)
	if q.stream != nil {
		c.wakeReader()
		return nil
	}
	if q.line != nil {
		q.line.join(c)
	}
	if c.Selector != nil {
		q.startSelecting(c)
	}
	q.keys.grouped().rebalance()
	c.ref = &ConsumerRef{Queue: q, Session: c.Session, Consumer: c}
	q.agenda.addStart(c.ref)
	q.agenda.schedule(q)
	q.wake()
	return nil
}

// Cancel ends the subscription. Its unsettled deliveries stay with the channel (CONS-06).
func (c *Consumer) Cancel() {
	q := c.queue
	if q == nil {
		return
	}
	if c.credit != nil && c.credit.Drain {
		q.stopDraining(func(other *Consumer) bool { return other == c })
	}
	switch {
	case q.stream != nil:
		q.stream.unsubscribe(c)
	case c.Reading != nil:
		q.observers.remove(c)
		return
	}
	c.Session.removeConsumer(c)
	q.consumers.remove(c)
	q.backOff.noteConsumersChanged()
	q.stats.changing().Left++
	q.agenda.consumers[c.Session.Protocol]--
	if q.demand != nil || q.grace != nil {
		q.agenda.schedule(q)
	}
	q.OfferAgain(c)
	q.keys.grouped().rebalance()
	if q.line != nil {
		q.line.leave(c)
	}
	if q.usage.exclusiveConsumer() == c {
		q.usage.setExclusiveConsumer(nil)
	}
	q.consumers.replaceActive(c)
	if q.rules.SingleActive || q.gated {
		q.wake() // the consumer may have kept the others waiting
	}
	if q.consumers.len() > 0 || q.stream != nil {
		return
	}
	q.usage.lastConsumerLeft()
	q.agenda.schedule(q)
	stays := q.Durable && c.Session.Interrupted != nil && c.Session.Interrupted()
	if q.AutoDelete && !c.Transfers && !stays { // QUEUE-11
		q.agenda.orphaned = append(q.agenda.orphaned, q)
	}
	q.Rest()
}

// takesAny reports whether the consumer can take a message that no selector has tested.
func (c *Consumer) takesAny() bool { return c.Selector == nil && c.canTake() }

func (c *Consumer) canTake() bool {
	if !c.hasCredit() || c.HeldBack() {
		return false
	}
	outlet := c.Session.outlet
	return !c.quota.usedUp() && outlet.Room() ||
		c.queue != nil && c.Reading == nil && c.queue.limits.pressed() && (outlet.Room() || outlet.KeepsUp())
}

// hasCredit reports whether the limits that the client has set allow a delivery.
func (c *Consumer) hasCredit() bool {
	s := c.Session
	if c.late > 0 || c.Limit > 0 && c.unsettled >= c.Limit { // a no-ack consumer has no unsettled deliveries
		return false
	}
	// Both limits apply (QOS-03). A no-ack consumer does not count towards the shared limit, but is blocked by it (QOS-04).
	if s.limit > 0 && s.sharedUnacked >= s.limit && c.shares() {
		return false
	}
	if c.credit != nil && (c.credit.usedUp() || s.stalled.Load() || c.NoAck && c.Reading == nil && !s.Window.hasRoom()) {
		return false
	}
	return !s.recovering
}

// shares reports whether the channel's shared prefetch limit applies. It does not for quorum queues and streams (QOS-03).
func (c *Consumer) shares() bool { return c.queue == nil || !c.queue.replicated }

// Timeout returns how long the consumer may leave a delivery unacked, in ms; 0 means no limit. The state lock is held.
func (c *Consumer) Timeout() int64 { return max(0, cmp.Or(c.AckTimeout, c.queue.rules.AckTimeout)) }

// wake is called when the consumer may have room again. It does nothing after a cancel.
func (c *Consumer) wake() {
	switch {
	case c.queue == nil:
	case c.Reading != nil:
		c.wakeReader()
	default:
		c.queue.wake()
	}
}
