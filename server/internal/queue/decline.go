package queue

import (
	"math/bits"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// A consumer declines a message that it cannot take: the message is too large, its user may not read it, or the client says so. The message
// stays ready for the others, and the consumer gets a selection to pass it. None of this is in the log, because it ends with the consumer.
//
// Queues with groups do not use selections. There, a message that all consumers have declined is set aside until the consumers change.

// declines holds the declined messages of a queue.
type declines struct {
	blocks map[segment.LSN][]declineMark // by LSN / blockSize
	aside  deathList                     // in flight, but with no consumer
}

// declineMark has a bit for each record of a block that a consumer has declined.
type declineMark struct {
	by      *Consumer
	records uint64
}

const (
	blockSize = 64
	// mostDeclineMarks bounds the marks of a virtual host to about 16 MiB. Beyond it, declined messages are set aside.
	mostDeclineMarks = 256 << 10
)

func bitOf(lsn segment.LSN) uint64 { return 1 << (lsn % blockSize) }

// resolve turns Declined into Rejected if the queue keeps rejected messages. Clients of RabbitMQ dead-letter with annotations that way.
func (q *Queue) resolve(o Outcome) Outcome {
	if o == Declined && (q.rules.DeadLetters || q.rules.RetryDelays != "") {
		return Rejected
	}
	return o
}

// decline returns a delivery with the outcome Declined or Unsent.
func (q *Queue) decline(u *unsettled, o Outcome, by *ConsumerRef) {
	switch c := u.consumer; {
	case c != nil && c.queue != nil && !q.markDeclined(c, u.entry.lsn):
		q.setAside(u.entry)
	case o == Unsent:
		q.putBack(u.entry, false)
	default:
		q.requeue(u, Untouched, by, &unlogged)
	}
}

// markDeclined reports false if there is no memory for the mark.
func (q *Queue) markDeclined(c *Consumer, lsn segment.LSN) bool {
	if q.declines == nil {
		q.declines = &declines{blocks: make(map[segment.LSN][]declineMark)}
	}
	if c.selection == nil {
		q.startSelecting(c)
	}
	marks := q.declines.blocks[lsn/blockSize]
	if i := slices.IndexFunc(marks, func(m declineMark) bool { return m.by == c }); i >= 0 {
		marks[i].records |= bitOf(lsn)
		return true
	}
	if q.agenda.declineMarks >= mostDeclineMarks {
		return false
	}
	q.agenda.declineMarks++
	q.declines.blocks[lsn/blockSize] = append(marks, declineMark{c, bitOf(lsn)})
	return true
}

func (q *Queue) declinedBy(c *Consumer, lsn segment.LSN) bool {
	if q.rules.Groups && q.mayBounce(c, lsn) {
		return true
	}
	return q.declines != nil &&
		slices.ContainsFunc(q.declines.blocks[lsn/blockSize], func(m declineMark) bool { return m.by == c && m.records&bitOf(lsn) != 0 })
}

// unmark clears the bits that choose returns from the marks of a block.
func (q *Queue) unmark(block segment.LSN, choose func(declineMark) uint64) {
	marks := q.declines.blocks[block]
	for i := range marks {
		marks[i].records &^= choose(marks[i])
	}
	kept := slices.DeleteFunc(marks, func(m declineMark) bool { return m.records == 0 })
	if q.agenda.declineMarks -= len(marks) - len(kept); len(kept) == 0 {
		delete(q.declines.blocks, block)
	} else {
		q.declines.blocks[block] = kept
	}
}

// forgetDeclines is called for an entry that leaves the queue.
func (q *Queue) forgetDeclines(lsn segment.LSN) {
	if q.declines != nil {
		q.unmarkRecord(lsn)
	}
}

func (q *Queue) unmarkRecord(lsn segment.LSN) {
	q.unmark(lsn/blockSize, func(declineMark) uint64 { return bitOf(lsn) })
}

// forgetRemovedDeclines forgets the marks of the messages within [from, to] that have left the queue.
func (q *Queue) forgetRemovedDeclines(from, to segment.LSN) {
	visit := func(block segment.LSN) {
		q.unmark(block, func(m declineMark) (gone uint64) {
			for rest := m.records; rest != 0; rest &= rest - 1 {
				if lsn := block*blockSize + segment.LSN(bits.TrailingZeros64(rest)); from <= lsn && lsn <= to && (q.deleted || !q.Has(lsn)) {
					gone |= bitOf(lsn)
				}
			}
			return gone
		})
	}
	if first, last := from/blockSize, to/blockSize; last-first < segment.LSN(len(q.declines.blocks)) {
		for block := first; block <= last; block++ {
			visit(block)
		}
		return
	}
	for block := range q.declines.blocks {
		visit(block)
	}
}

// OfferAgain forgets which messages a consumer has declined.
func (q *Queue) OfferAgain(c *Consumer) {
	if q.declines == nil {
		return
	}
	if c.selection != nil {
		for block := range q.declines.blocks {
			q.unmark(block, func(m declineMark) uint64 {
				if m.by != c {
					return 0
				}
				return m.records
			})
		}
		for _, other := range q.selecting {
			if other == c || other.Federates { // see mayBounce
				other.selection.rewind()
			}
		}
		q.wake()
	}
	if q.restoreAside(); len(q.declines.blocks) == 0 {
		q.declines = nil
	}
}

// redirect returns the consumer for a group's head that c has declined. That is c if all have declined it. It is nil if the others are busy,
// and the head then waits for one of them without holding up other groups.
func (q *Queue) redirect(c *Consumer, key Key, lsn segment.LSN) *Consumer {
	var busy *Consumer
	for _, l := range q.levels {
		for _, other := range l.consumers {
			switch {
			case !other.Active() || q.declinedBy(other, lsn):
			case other.canTake():
				return other
			case busy == nil || busy.Late():
				busy = other
			}
		}
	}
	if busy == nil {
		return c
	}
	q.keys.groups.awaitOwner(busy, key, lsn)
	return nil
}

func (q *Queue) setAside(e entry) { q.declines.aside.add(deathKind{level: e.level}, e.position) }

// restoreAside offers the messages again that were set aside or redirected.
func (q *Queue) restoreAside() {
	if q.declines == nil || q.declines.aside.count == 0 && (!q.rules.Groups || len(q.declines.blocks) == 0) {
		return
	}
	for aside := &q.declines.aside; aside.count > 0; aside.drop() {
		kind, at := aside.front()
		l := q.lanes.of(kind.level)
		q.waits.retractDue(l)
		l.PutBack(at)
		q.waits.listIfDue(l, at)
	}
	q.rescan()
	q.agenda.schedule(q)
	q.wake()
}
