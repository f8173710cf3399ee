package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// An observer reads a queue that is not a stream without changing it: it replays the queue's history, or browses its messages. Observers do
// not count as consumers for any rule, or in the queue's rates. The broker finds their messages in the log: see [Agenda.TakeChoosing].

// observes reports whether a consumer only gets copies from a queue that is not a stream. c may be nil.
func (c *Consumer) observes() bool {
	return c != nil && c.Reading != nil && c.Reading.Finder != nil && c.acquiring == nil
}

// observers is the part of a queue that serves its observers.
type observers []*Consumer

func (o *observers) add(c *Consumer) {
	if c.Browses {
		c.following = following{}
	}
	if c.Browses && c.Acquires {
		c.acquiring = &acquiring{queue: c.queue}
	}
	*o = append(*o, c)
	c.Session.consumers = append(c.Session.consumers, c)
	c.wakeReader()
}

func (o *observers) remove(c *Consumer) {
	c.Session.removeConsumer(c)
	*o = without(*o, c)
}

// serve shows each observer some messages.
func (o *observers) serve(q *Queue, now int64) {
	if last := q.lanes.lastPushed(); last > q.agenda.syncing.synced { // a replay needs the sync even if the publisher does not
		q.awaitSync(last)
	}
	for _, c := range *o {
		if r := c.Reading; r.caughtUp && r.newest != q.lanes.lastPushed() {
			r.caughtUp, r.listed = false, true
		}
		if c.Reading.listed && c.show(now) {
			q.agenda.schedule(q)
		}
	}
}

// show gives an observer some messages, and reports whether it can take more of them at its next turn.
func (c *Consumer) show(now int64) bool {
	r := c.Reading
	for messages, bytes := 0, 0; messages < burstMessages && bytes < burstBytes; messages++ {
		if !c.canTake() || !c.admitted(now) {
			r.listed = false
			return false
		}
		size, shown := c.showNext(now)
		if !shown {
			r.listed = false
			if len(r.chosen) == 0 && !r.choosing && !r.caughtUp {
				r.choosing = true
				c.queue.agenda.choosing = append(c.queue.agenda.choosing, c)
			}
			return false
		}
		bytes += int(size)
	}
	return true
}

// showNext hands an observer the next message that was found for it, and returns its size. It returns false if there is none, or if that
// message does not fit the credit.
func (c *Consumer) showNext(now int64) (size uint32, shown bool) {
	if c.acquiring != nil {
		return c.showReady(now)
	}
	r := c.Reading
	if len(r.chosen) == 0 || !c.fits(r.chosen[0].LSN, r.chosen[0].Size) {
		return 0, false
	}
	m := r.chosen[0]
	r.chosen = r.chosen[1:]
	d := c.copyOf(&m, uint64(m.LSN), now)
	if c.Transfers { // the flag tells it not to schedule its copy: see docs/spec/transfer.md
		_, e, _ := c.queue.lanes.lookup(m.LSN)
		d.Redelivered = e.Wait.Kind() != segment.WaitScheduled || e.Wait.Until() <= now
	}
	c.Session.outlet.Deliver(d)
	c.spend(m.LSN, m.Size)
	return m.Size, true
}

// Browsing is the position of one pass through a queue.
type Browsing struct {
	begun  bool
	lanes  []browsedLane
	merged bool     // groups ignore priorities, so lanes has one element for all
	due    deferred // passed, but not appended yet

	inLogOrder bool
}

type browsedLane struct {
	level byte
	next  segment.LSN
	last  segment.LSN
}

// BrowsingIn returns a pass through a range of records that ignores priorities and due times, so a later pass can resume at any record.
func BrowsingIn(r segment.Range) *Browsing {
	return &Browsing{begun: true, merged: true, inLogOrder: true, lanes: []browsedLane{{next: r.From, last: r.To}}}
}

// nextInLogOrder is Next without regard to due times.
func (b *Browsing) nextInLogOrder(dst []segment.LSN, q *Queue) ([]segment.LSN, error) {
	if !b.begun {
		b.begun = true
		for lane := range q.lanes.each {
			b.lanes = append(b.lanes, browsedLane{level: lane.Level(), next: 1, last: lane.Last()})
		}
		if b.merged = q.rules.Groups && len(b.lanes) > 1; b.merged {
			b.lanes = []browsedLane{{next: 1, last: q.lanes.lastPushed()}}
		}
	}
	if b.merged {
		all := &b.lanes[0]
		for e := range q.lanes.scan(all.next, index.StatesAll, scanBatch) {
			if e.LSN > all.last {
				break
			}
			dst, all.next = append(dst, e.LSN), e.LSN+1
		}
		return dst, q.Err()
	}
	for len(b.lanes) > 0 {
		l, before := &b.lanes[0], len(dst)
		var err error
		if dst, err = q.lanes.of(l.level).LiveIn(dst, l.next, l.last); err != nil {
			return dst, err
		}
		if len(dst) > before {
			l.next = dst[len(dst)-1] + 1
			return dst, nil
		}
		b.lanes = b.lanes[1:]
	}
	return dst, nil
}

// following is the position in each level of a consumer that [Consumer.Browses].
type following map[byte]followedLane

type followedLane struct {
	next segment.LSN // the next message to look at
	due  deferred    // before next, and not shown yet
}

// advance looks at one message and returns it. The state is 0 if it has left or comes later. more is false at the end of the lane.
func (f *followedLane) advance(l *lane) (e index.Entry, state index.States, more bool) {
	e, state = l.Seek(f.next, readyStates)
	switch {
	case len(f.due) > 0 && (state == 0 || f.due.full() || !wasScheduled(&e) && f.due.precedes(&e)):
		e, state = l.Lookup(f.due.pop().lsn)
		return e, state & readyStates, true
	case state == 0:
		return e, 0, false
	case wasScheduled(&e):
		f.due.add(&e, 0)
		state = 0
	}
	f.next = e.LSN + 1
	return e, state, true
}

// offerDue shows browsers a message that has become due, as if it had just arrived. A browser that is too far behind misses it,
// or starts again if it acquires messages.
func (o *observers) offerDue(e entry, at int64) {
	for _, c := range *o {
		if !c.Browses {
			continue
		}
		f := c.following[e.level]
		switch {
		case e.lsn >= f.next:
		case len(f.due) < 2*maxDeferred:
			f.due.add(&index.Entry{LSN: e.lsn, Wait: segment.NewWait(segment.WaitScheduled, at)}, 0)
		case c.Acquires:
			f = followedLane{}
		}
		c.following[e.level], c.Reading.caughtUp = f, false
		c.wakeReader()
	}
}

// Follow looks at up to limit messages that a browser has not seen, and appends those that could be delivered, in that order. If there
// were none to look at, the browser has caught up, and is not asked for again until a message arrives. The state lock is held.
func (c *Consumer) Follow(dst []segment.LSN, limit int) (_ []segment.LSN, caughtUp bool, err error) {
	q, r := c.queue, c.Reading
	if q == nil {
		return dst, true, nil
	}
	now, looked := q.agenda.now(), 0
	for l := range q.lanes.each {
		f := c.following[l.Level()]
		for ; looked < limit; looked++ {
			e, state, more := f.advance(l)
			if !more {
				break
			}
			if state != 0 && isAlive(&e, now) {
				dst = append(dst, e.LSN)
			}
		}
		c.following[l.Level()] = f
		if err := l.Err(); err != nil {
			return dst, false, err
		}
	}
	if looked == 0 {
		r.choosing, r.caughtUp, r.newest = false, true, q.lanes.lastPushed()
		q.agenda.schedule(q) // a drain may wait for this
	}
	return dst, looked == 0, nil
}

// Next appends the next batch of the messages that the queue had at the first call, or nothing at the end. They come in delivery order,
// with unsettled and waiting ones in between. The state lock is held.
func (b *Browsing) Next(dst []segment.LSN, q *Queue) ([]segment.LSN, error) {
	if !q.waits.inUse() || b.inLogOrder {
		return b.nextInLogOrder(dst, q)
	}
	for before := len(dst); len(dst) == before; {
		lanes := len(b.lanes)
		found, err := b.nextInLogOrder(nil, q)
		for len(b.due) > 0 && (len(found) == 0 || len(b.lanes) != lanes) { // their lane has ended
			dst = append(dst, b.due.pop().lsn)
		}
		if len(found) == 0 || err != nil {
			return dst, err
		}
		for _, lsn := range found {
			switch _, e, state := q.lanes.lookup(lsn); {
			case state == index.StateScheduled:
				dst = append(dst, lsn)
			case wasScheduled(&e):
				b.due.add(&e, 0)
				if b.due.full() {
					dst = append(dst, b.due.pop().lsn)
				}
			default:
				for b.due.precedes(&e) {
					dst = append(dst, b.due.pop().lsn)
				}
				dst = append(dst, lsn)
			}
		}
	}
	return dst, nil
}
