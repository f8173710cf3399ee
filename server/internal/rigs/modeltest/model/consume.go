package model

import (
	"math"
	"slices"
)

// Channel is an AMQP channel that reads one queue. A queue has at most one consumer.
type Channel struct {
	ID       Seq
	Queue    *Queue
	Prefetch int    // of its consumer; 0 if it has none
	Selector string // the only color that its consumer takes; empty for all
	Held     []Seq  // its unacked messages, in the order of their tags
	Link     *Link  // nil unless it is of AMQP 1.0
	// Subscribes says that it is a subscription of AMQP 0-10, whose failures count like those of a link.
	Subscribes bool

	finished   bool  // it has acked or rejected a message
	prefetched []Seq // were behind the message that it last gave back
	declined   []Seq // are not delivered to it again
}

// Delivery is a message that somebody receives.
type Delivery struct {
	Entry
	Host    string
	Channel Seq // 0 for MQTT

	Clients []string // the MQTT clients, one of which gets it
	QoS     int      // -1 if it depends on the client
	Retain  bool
}

// Verdict is how a consumer settles a message.
type Verdict string

// The verdicts. Only Fail counts towards a delivery limit (QQ-04).
const (
	Ack     Verdict = "ack"
	Reject  Verdict = "reject"
	Requeue Verdict = "nack with requeue"
	Fail    Verdict = "reject with requeue"
	Decline Verdict = "undeliverable here"

	untouched Verdict = "prefetched"
)

// OpenChannel opens a channel, with a consumer if prefetch is not 0.
func (q *Queue) OpenChannel(prefetch int) *Channel {
	c := &Channel{ID: q.host.broker.next(), Queue: q, Prefetch: prefetch}
	q.host.Channels[c.ID], q.attended = c, true
	return c
}

// Take removes the next message, as basic.get does without an acknowledgement.
func (q *Queue) Take() (e Entry, ok bool) {
	q.attended = true
	if e, ok = q.next(""); ok {
		q.hold(e.Seq)
		q.finish(e.Seq)
	}
	return e, ok
}

// Get gives the channel the next message, as basic.get does.
func (c *Channel) Get() (e Entry, ok bool) {
	if e, ok = c.Queue.next(""); ok {
		c.Acquire(e.Seq)
	}
	return e, ok
}

// hold makes a message unacked, and returns it as it is delivered.
func (q *Queue) hold(seq Seq) Entry {
	e := q.entry(seq)
	e.ReturnedByLink = e.ReturnedByLink && !q.lostConsumer
	before := *e
	e.held, e.Delivered, e.rested = true, true, false
	q.delivered = append(q.delivered, seq)
	return before
}

// Settle settles some of the messages that the channel holds.
func (c *Channel) Settle(messages []Seq, v Verdict) {
	if v == Decline {
		v = c.decline(messages)
	}
	for _, seq := range slices.Clone(messages) {
		c.noteProgress(seq, v)
		c.Held = slices.DeleteFunc(c.Held, func(held Seq) bool { return held == seq })
		c.Queue.settle(seq, v, c.Link != nil || c.Subscribes)
	}
}

// Commit settles a message in a transaction. Unlike a plain settlement, that survives a crash (guarantee 5).
func (c *Channel) Commit(seq Seq, v Verdict) {
	h := c.Queue.host
	before := h.broker.effects.Unsynced
	c.Settle([]Seq{seq}, v)
	h.broker.effects.Unsynced = before || len(h.deaths) > 0 // a dead letter is routed later
}

// settle settles a message. A failure on an AMQP 1.0 link counts in every type of queue (A1-OUT-30).
func (q *Queue) settle(seq Seq, v Verdict, onLink bool) {
	q.host.broker.effects.Unsynced = true
	e := q.entry(seq)
	e.held, e.ReturnedByLink = false, e.ReturnedByLink || onLink && v != Reject
	if v == Fail && (onLink || q.Type == Quorum || q.Delays(Fail) || q.Delays(Requeue)) {
		e.Failures++
	}
	switch {
	case e.Erased:
		q.settleErased(*e, v)
	case v == Ack:
		q.finish(seq)
	case v == Reject:
		q.reject(*e)
	case q.exhausted(e):
		q.host.unspecifiedIf(v != Fail, "a lowered delivery limit applies at some later time")
		q.die(*e, "delivery_limit")
	case v != untouched && q.Delays(v):
		q.postpone(*e, Retrying)
	}
}

func (q *Queue) deliveryLimit() int {
	if q.Type != Quorum {
		return math.MaxInt
	}
	if limit, ok := q.number("delivery-limit"); ok {
		return limit
	}
	if _, retries := q.text("retry-delays"); retries || q.DeadLetters() {
		return 20 // QQ-03
	}
	return math.MaxInt
}

// Close closes the channel. Its messages return, and an auto-delete queue goes with its consumer.
func (c *Channel) Close() { c.end(false) }

// Lose is Close for a channel whose connection is lost.
func (c *Channel) Lose() { c.end(true) }

func (c *Channel) end(lost bool) {
	q := c.Queue
	deletes := q.AutoDelete && c.Prefetch > 0
	q.host.unspecifiedIf(deletes && len(c.Held) > 0 && q.Drops(), "a deletion races with a drop")
	c.returnHeld(lost)
	delete(q.host.Channels, c.ID)
	if deletes {
		q.host.broker.effects.Unsynced = true
		q.Delete()
	}
}

// Consumers returns the number of the queue's consumers.
func (q *Queue) Consumers() int {
	if q.consumer() != nil {
		return 1
	}
	return len(q.subscribers())
}

func (q *Queue) consumer() *Channel {
	for _, c := range q.host.Channels {
		if c.Queue == q && c.Prefetch > 0 {
			return c
		}
	}
	return nil
}

// receiver returns a function that delivers a message, or nil if nobody can take one now.
func (q *Queue) receiver() func(Seq) {
	h, c := q.host, q.consumer()
	switch {
	case q.Paused:
	case c != nil && len(c.Held) < c.Prefetch && (c.Link == nil || c.Link.Credit > 0):
		return func(seq Seq) {
			if c.Link != nil {
				c.Link.Credit--
			}
			c.Held = append(c.Held, seq)
			h.deliver(Delivery{Entry: q.hold(seq), Channel: c.ID})
		}
	case len(q.subscribers()) > 0:
		return q.sendToSubscriber
	}
	return nil
}

func (h *Host) deliver(d Delivery) {
	d.Host = h.Name
	h.broker.effects.Deliveries = append(h.broker.effects.Deliveries, d)
}

// Acquire gives the channel a ready message, wherever it stands in the queue.
func (c *Channel) Acquire(seq Seq) {
	c.Held = append(c.Held, seq)
	c.Queue.hold(seq)
}

// Release puts a message back as it was before the channel got it. It is neither marked as redelivered nor counted.
func (c *Channel) Release(before Entry) {
	c.Held = slices.DeleteFunc(c.Held, func(held Seq) bool { return held == before.Seq })
	e := c.Queue.entry(before.Seq)
	e.held, e.Delivered = false, before.Delivered
}

// noteProgress is called for each message that the channel settles, before it leaves Held.
func (c *Channel) noteProgress(seq Seq, v Verdict) {
	if v == Ack || v == Reject {
		c.finished, c.prefetched = true, nil
	} else if v != untouched {
		c.prefetched = slices.Clone(c.Held[slices.Index(c.Held, seq)+1:])
	}
}

// returnHeld returns the messages of a channel that ends. Of a consumer's messages, only the oldest can fail (QQ-04).
func (c *Channel) returnHeld(lost bool) {
	q := c.Queue
	if len(c.Held) == 0 || c.Prefetch == 0 && !c.Subscribes {
		c.Settle(c.Held, Fail)
		return
	}
	q.lostConsumer = q.lostConsumer || lost
	switch oldest := c.Held[0]; {
	case slices.Contains(c.prefetched, oldest):
	case lost || !c.finished || slices.Contains(q.excused, oldest):
		c.Settle(c.Held[:1], Fail)
	default:
		q.excused = append(q.excused, oldest)
	}
	c.Settle(c.Held, untouched)
}
