package queue

import (
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A browser that [Consumer.Acquires] may take a message that it was shown. That is a get of a given message: the session then holds it
// like any delivery. Such a browser is shown a message only while it is ready.
//
// Once it has acquired a message, the browser is in effect a consumer that selects for itself. So it is also shown the messages that return
// to the queue behind its place. A browser that only looks sees each message at most once.

// acquiring is the state of a browser that acquires.
type acquiring struct {
	queue       *Queue  // unlike Consumer.queue it outlasts the subscription
	hasAcquired bool    // it has acquired a message
	returned    lsnHeap // have returned behind its place
}

// Browsed returns the queue from which the consumer acquires messages, even after its subscription has ended. It is nil for other
// consumers, and for a stream. It needs no lock.
func (c *Consumer) Browsed() *Queue {
	if c.acquiring == nil {
		return nil
	}
	return c.acquiring.queue
}

// Acquire takes ready messages for the session of a browser, wherever they stand, and makes no deliveries. It appends one tag for each
// message, which is 0 if the message is unavailable. After an error, which is one of Take's, the caller may continue with the remaining
// messages.
func (q *Queue) Acquire(tags []Tag, c *Consumer, lsns []segment.LSN, noAck bool, now int64) ([]Tag, error) {
	if q.deleted || q.usage.exclusiveConsumer() != nil || q.rules.SingleActive && q.consumers.len() > 0 {
		return append(tags, make([]Tag, len(lsns))...), nil
	}
	if err := q.beginGet(now); err != nil {
		return tags, err
	}
	q.agenda.schedule(q) // a due message may have its turn now, and a busy queue must go on
	if err := q.dropBeforeGet(); err != nil {
		return tags, err
	}
	for _, lsn := range lsns {
		if !q.spendBudget() {
			return tags, ErrBusy
		}
		tag, err := q.acquire(c, lsn, noAck, now)
		if err != nil {
			return tags, err
		}
		tags = append(tags, tag)
	}
	return tags, nil
}

func (q *Queue) acquire(c *Consumer, lsn segment.LSN, noAck bool, now int64) (Tag, error) {
	l, e, state := q.lanes.lookup(lsn)
	if state&readyStates == 0 {
		return 0, q.Err()
	}
	if err := q.mayHandOut(l, lsn); err != nil {
		return 0, err
	}
	if q.rules.Groups {
		if next, err := q.keys.grouped().isNext(c.Session, l.entry(&e)); !next {
			return 0, err
		}
	}
	l.take(e.Position, state)
	if q.diesAtItsTurn(l, &e, now) {
		return 0, nil
	}
	c.acquiring.hasAcquired = true
	d := Delivery{Session: c.Session}
	q.beginDelivery(&d, l, &e, noAck, now)
	if noAck { // the client has the message already
		q.remove(l.entry(&e), segment.RemovedAutoAcked, c.Session.refOf(q, nil))
	}
	if q.rules.Groups {
		if !noAck {
			q.keys.grouped().keep(c, l.entry(&e))
		}
		q.keys.grouped().dropStaleHeads()
	}
	return d.Tag, nil
}

// offerReturned is called for a message that has returned from a consumer.
func (o *observers) offerReturned(e entry) {
	for _, c := range *o {
		a := c.acquiring
		if a == nil || !a.hasAcquired || c.Selector != nil {
			continue
		}
		if e.lsn < c.following[e.level].next {
			a.returned.push(e.lsn, 0)
		}
		if len(a.returned) > maxRetests {
			a.returned, c.Reading.chosen = nil, nil
			clear(c.following)
		}
		c.Reading.caughtUp = false
		c.wakeReader()
	}
}

// showReady is showNext for a browser that acquires. It skips the messages that are no longer ready.
func (c *Consumer) showReady(now int64) (size uint32, shown bool) {
	r, a := c.Reading, c.acquiring
	for len(a.returned)+len(r.chosen) > 0 {
		var lsn segment.LSN
		if len(a.returned) > 0 {
			lsn = a.returned[0].lsn
		} else {
			lsn = r.chosen[0].LSN
		}
		_, e, state := c.queue.lanes.lookup(lsn)
		shown = state&readyStates != 0 && isAlive(&e, now)
		if shown && !c.fits(lsn, e.Size) {
			break
		}
		if len(a.returned) == 0 {
			r.chosen = r.chosen[1:]
		}
		for len(a.returned) > 0 && a.returned[0].lsn == lsn {
			a.returned.pop()
			r.chosen = slices.DeleteFunc(r.chosen, func(m Message) bool { return m.LSN == lsn })
		}
		if shown {
			d := c.copyOf(&Message{LSN: lsn, Size: e.Size}, uint64(lsn), now)
			d.Redelivered = e.Redelivered
			c.Session.outlet.Deliver(d)
			c.spend(lsn, e.Size)
			return e.Size, true
		}
	}
	return 0, false
}

// isAlive reports whether an entry has neither died nor expired.
func isAlive(e *index.Entry, now int64) bool {
	return !isDead(e.Returns) && (e.Deadline == 0 || e.Deadline >= now)
}
