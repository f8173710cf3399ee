package queue

import (
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// A consumer declines a message that its user may not read. The message returns to its place and goes to one of the other consumers. If
// all have declined it, it is set aside, so that it does not block later messages. It is ready again when the consumers or their rights
// change. None of this is in the log: after a restart the message is offered again.

// declines holds the declined messages of a queue.
type declines struct {
	// by lists the consumers that have declined each message that is still on offer. Such messages are first in line, so there are no more of
	// them than the consumers' prefetch limits allow.
	by    map[segment.LSN][]*Consumer
	aside deathList // declined by all consumers; in flight, but held by none
}

// Decline returns an unsettled delivery to its queue, which does not offer it to the same consumer again.
func (s *Session) Decline(d *Delivery) {
	q := d.Consumer.queue
	if s.Settle(d.Tag, false, Shown) != nil || q == nil {
		return
	}
	if q.declines == nil {
		q.declines = &declines{by: make(map[segment.LSN][]*Consumer)}
	}
	q.declines.by[d.LSN] = append(q.declines.by[d.LSN], d.Consumer)
}

// redirect returns the consumer for a message when it is c's turn. If there is none, unwanted reports whether all consumers have declined
// the message; otherwise the rest are busy.
func (q *Queue) redirect(c *Consumer, lsn segment.LSN) (to *Consumer, unwanted bool) {
	by := q.declines.by[lsn]
	if !slices.Contains(by, c) {
		return c, false
	}
	if q.rules.SingleActive {
		return nil, true
	}
	unwanted = true
	for i := range q.levels {
		l := &q.levels[i]
		for n := range l.consumers {
			at := (l.turn + n) % len(l.consumers)
			if other := l.consumers[at]; !slices.Contains(by, other) && other.selection == nil {
				if unwanted = false; other.canTake() {
					l.turn = at + 1
					return other, false
				}
			}
		}
	}
	return nil, unwanted
}

func (q *Queue) declinedBy(c *Consumer, lsn segment.LSN) bool {
	return q.declines != nil && slices.Contains(q.declines.by[lsn], c)
}

// setAside keeps an entry that all consumers have declined.
func (q *Queue) setAside(e entry) {
	delete(q.declines.by, e.lsn)
	q.declines.aside.add(deathKind{level: e.level}, e.position)
}

// forgetDeclines is called for an entry that leaves the queue.
func (q *Queue) forgetDeclines(lsn segment.LSN) {
	if q.declines != nil {
		delete(q.declines.by, lsn)
	}
}

// OfferAgain forgets which consumers have declined which messages, and makes those that were set aside ready.
func (q *Queue) OfferAgain() {
	if q.declines == nil {
		return
	}
	for aside := &q.declines.aside; aside.count > 0; aside.drop() {
		kind, at := aside.front()
		l := q.lanes.of(kind.level)
		q.retractDue(l)
		l.PutBack(at)
		q.listIfDue(l, at)
	}
	q.rescan()
	q.declines = nil
	q.agenda.schedule(q)
	q.wake()
}
