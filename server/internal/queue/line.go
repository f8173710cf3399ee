package queue

import (
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// While a queue has a consumer with a selection, all its consumers stand in one line. A message goes to the first consumer in line that has
// room and wants it. A rotating turn would not do: of two consumers with the same selector, it can always skip the same one.
//
// Selectors are tested without the state lock. Meanwhile a consumer reserves the messages that it may want against lower priorities, and
// against the consumers without a selector that stand behind it. Selectors of one priority do not wait for each other, so a new one that
// searches a long backlog does not stop the rest. They still share messages, because they are tested in the order of the line.
//
// Each delivery walks the line once. The queue is dispatched when the last open choice has been made, not after each. So a message costs
// time in proportion to the number of consumers.

// line is the state of a queue that has consumers with selections.
type line struct {
	q         *Queue
	selecting []*Consumer    // the consumers that have selections
	consumers []*Consumer    // highest priority first, and then the one that was served longest ago
	choices   int            // asked for and not yet made, except those that wait for the disk
	reserved  []reservedFrom // during a walk, for each lane in order
}

// reservedFrom has the first messages of a lane that are reserved, or EveryRecord for none. All later messages are reserved too.
type reservedFrom struct {
	lane   *lane
	higher segment.LSN // by consumers of a higher priority
	ahead  segment.LSN // by those, and by consumers of this priority whose turn comes first
	anyone segment.LSN
}

// startSelecting gives one of the queue's consumers a selection.
func (q *Queue) startSelecting(c *Consumer) {
	c.selection = &selection{places: make(map[byte]*place)}
	if q.line == nil {
		q.line = &line{q: q, consumers: slices.Collect(q.consumers.each)}
		q.horizon.expectPassing()
	}
	q.line.selecting = append(q.line.selecting, c)
}

// join puts a consumer behind all others of its priority.
func (n *line) join(c *Consumer) {
	at := len(n.consumers)
	for at > 0 && n.consumers[at-1].Priority < c.Priority {
		at--
	}
	n.consumers = slices.Insert(n.consumers, at, c)
}

func without(consumers []*Consumer, c *Consumer) []*Consumer {
	at := slices.Index(consumers, c)
	return slices.Delete(consumers, at, at+1)
}

// leave removes a cancelled consumer, and with it its reservations.
func (n *line) leave(c *Consumer) {
	n.consumers = without(n.consumers, c)
	if s := c.selection; s != nil {
		if n.selecting = without(n.selecting, c); s.choosing && !s.onDisk {
			n.choices--
		}
	}
	if len(n.selecting) == 0 {
		n.q.line = nil
	}
	n.q.agenda.schedule(n.q)
}

// handOut delivers messages in the order of the line. reserved is the oldest message that a consumer may yet take, or EveryRecord.
func (n *line) handOut(now, expiry int64) (reserved segment.LSN, waits bool) {
	messages, bytes := 0, 0
	for {
		if n.q.agenda.othersWait && (messages >= burstMessages || bytes >= burstBytes) {
			n.q.agenda.schedule(n.q)
			return 0, true
		}
		c, l, e := n.next(now)
		if c == nil {
			break
		}
		l.Take(e.Position)
		if n.q.diesAtItsTurn(l, &e, expiry) {
			if !n.q.spendBudget() {
				return 0, true
			}
			continue
		}
		n.q.send(c, l, &e, now)
		n.consumers = without(n.consumers, c)
		n.join(c)
		n.q.agenda.served++
		n.q.served = n.q.agenda.served
		messages, bytes = messages+1, bytes+int(e.Size)
	}
	for _, c := range n.selecting {
		c.selection.fresh = false
	}
	reserved = EveryRecord
	for _, r := range n.reserved {
		reserved = min(reserved, r.anyone)
	}
	return reserved, false
}

// next returns the first consumer that can be given a message now, and that message, which is still ready.
func (n *line) next(now int64) (*Consumer, *lane, index.Entry) {
	n.reserved = n.reserved[:0]
	for l := range n.q.lanes.each {
		n.reserved = append(n.reserved, reservedFrom{l, EveryRecord, EveryRecord, EveryRecord})
	}
	n.q.stalled = true
	for i, c := range n.consumers {
		if i > 0 && c.Priority != n.consumers[i-1].Priority {
			for j := range n.reserved {
				r := &n.reserved[j]
				r.higher, r.ahead = r.anyone, r.anyone
			}
		}
		if c.reserves = false; !c.willing() {
			continue
		}
		n.q.stalled = false
		if l, e := n.nextFor(c); l == nil || n.isReserved(c, l, e.LSN) || !c.admitted(now) {
			n.reserve(c)
		} else if c.fits(e.LSN, e.Size) {
			if c.selection != nil {
				c.selection.in(l.Level()).take(e.LSN)
			}
			return c, l, e
		}
	}
	return nil, nil, index.Entry{}
}

// nextFor returns the next message that a consumer wants. The lane is nil if none is known, or it may not be handed out yet.
func (n *line) nextFor(c *Consumer) (*lane, index.Entry) {
	if c.selection == nil {
		l, _ := n.q.front()
		if l == nil {
			return nil, index.Entry{}
		}
		e, ok := n.q.peekInTurn(l)
		if !ok || !n.q.horizon.covers(l, e.LSN) {
			return nil, e
		}
		if !n.q.declines.excludes(c, e.LSN) && !n.q.declines.mayBounce(c, e.LSN) {
			return l, e
		}
		n.q.startSelecting(c) // it needs its own place, to get past this message
	}
	return n.nextMatch(c)
}

// isReserved reports whether a consumer must leave a message to one before it in line.
func (n *line) isReserved(c *Consumer, l *lane, lsn segment.LSN) bool {
	r := &n.reserved[slices.IndexFunc(n.reserved, func(r reservedFrom) bool { return r.lane == l })]
	return lsn >= r.higher || lsn >= r.ahead && c.selection == nil
}

// reserve notes the messages that a consumer with room may want, but cannot be given yet.
func (n *line) reserve(c *Consumer) {
	s := c.selection
	for i := range n.reserved {
		r, from := &n.reserved[i], EveryRecord
		if r.lane.Ready() == 0 || r.lane.Err() != nil {
			continue
		}
		if s != nil {
			from = s.in(r.lane.Level()).firstOpen(r.lane)
		} else if e, ok := r.lane.Peek(); ok {
			from = e.LSN
		}
		if r.anyone = min(r.anyone, from); s == nil || !s.costly {
			r.ahead = min(r.ahead, from)
		}
		c.reserves = c.reserves || from != EveryRecord
	}
}

// isReserving reports whether the last hand-out left a consumer waiting for messages that it may want. n may be nil.
func (n *line) isReserving(c *Consumer) bool { return c.reserves && n != nil && !n.q.rules.Groups }
