package queue

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A scheduled message takes its turn as if it had been published at its due time, but the index keeps it in log order. So each lane
// lists its due messages by due time. To compare with them, the messages that arrive while others are scheduled keep their time of
// arrival in the index. The order is therefore the same after a restart.
//
// A queue that delivers from its head keeps due messages in StateDue, and makes each ready when its turn has come. Groups and selectors
// pass over messages, so they need all of them ready, and compare turns themselves.

// precedes reports whether a has its turn before b. A retried message has had a turn already, so it precedes all due ones.
func precedes(a, b *index.Entry) bool {
	if a.LSN > b.LSN {
		return !precedes(b, a)
	}
	switch {
	case !wasScheduled(a) || b.Wait == 0: // b arrived after all earlier messages were due
		return true
	case b.Wait.Retried():
		return false
	case wasScheduled(b):
		return a.Wait.Until() <= b.Wait.Until()
	}
	return a.Wait.Until() < b.Wait.Until()
}

func wasScheduled(e *index.Entry) bool { return e.Wait.Kind() == segment.WaitScheduled }

// dueTurn is the place of a due message among the others.
type dueTurn struct {
	at  int64 // ms
	lsn segment.LSN
}

func turnOf(e *index.Entry) dueTurn { return dueTurn{e.Wait.Until(), e.LSN} }

func (t dueTurn) compare(o dueTurn) int {
	return cmp.Or(cmp.Compare(t.at, o.at), cmp.Compare(t.lsn, o.lsn))
}

// dueList has due messages by due time. Those that have been taken or have left are dropped when they reach its front, or by compact.
type dueList struct {
	inOrder lsnList   // almost all: they were added in their order
	last    dueTurn   // of inOrder
	others  []dueTurn // sorted
	added   int       // an upper bound of its length
}

// dueLists is the part of a lane that has had due messages.
type dueLists struct {
	pending dueList // in StateDue; the first is ready if it has its turn
	ready   dueList // made ready for groups or selectors
}

func (d *dueList) add(t dueTurn) {
	if d.added++; d.inOrder.empty() || d.last.compare(t) < 0 {
		d.inOrder.push(t.lsn)
		d.last = t
	} else if i, found := slices.BinarySearchFunc(d.others, t, dueTurn.compare); !found {
		d.others = slices.Insert(d.others, i, t)
	}
}

// lookupDue returns a listed message. The state is 0 if it no longer belongs on a list.
func (l *lane) lookupDue(lsn segment.LSN) (index.Entry, index.States) {
	e, state := l.Lookup(lsn)
	if !wasScheduled(&e) {
		return e, 0
	}
	return e, state & readyStates
}

// first returns the message that was due first. The state is 0 if there is none, or the index cannot be read.
func (d *dueList) first(l *lane) (e index.Entry, state index.States) {
	for !d.inOrder.empty() {
		if e, state = l.lookupDue(d.inOrder.front()); state != 0 || l.Err() != nil {
			break
		}
		d.pop(d.inOrder.front())
	}
	for len(d.others) > 0 && (state == 0 || d.others[0].compare(turnOf(&e)) < 0) {
		if other, itsState := l.lookupDue(d.others[0].lsn); itsState != 0 || l.Err() != nil {
			return other, itsState
		}
		d.pop(d.others[0].lsn)
	}
	return e, state
}

// pop removes the message that first has returned.
func (d *dueList) pop(lsn segment.LSN) {
	if d.added--; !d.inOrder.empty() && d.inOrder.front() == lsn {
		d.inOrder.pop()
	}
	if len(d.others) > 0 && d.others[0].lsn == lsn {
		d.others = d.others[1:]
	}
}

func (d *dueList) empty() bool { return d.inOrder.empty() && len(d.others) == 0 }

// compact bounds a list whose first message stays while later ones leave.
func (d *dueList) compact(l *lane) {
	const slack = 1024
	if d.added <= 2*(l.Ready()+l.InFlight())+slack {
		return
	}
	gone := func(t dueTurn) bool {
		_, state := l.lookupDue(t.lsn)
		return state == 0 && l.Err() == nil
	}
	old := d.inOrder
	d.inOrder, d.others = lsnList{}, slices.DeleteFunc(d.others, gone)
	for d.added = len(d.others); !old.empty(); {
		if lsn := old.pop(); !gone(dueTurn{lsn: lsn}) {
			d.inOrder.push(lsn)
			d.added++
		}
	}
}

func (l *lane) dueLists() *dueLists {
	if l.due == nil {
		l.due = new(dueLists)
	}
	return l.due
}

// deliversFromHead reports whether the next delivery is always the first ready message of a lane.
func (ws *Waits) deliversFromHead() bool { return !ws.q.rules.Groups && ws.q.line == nil }

// fallDue is called for a scheduled message whose time has come.
func (ws *Waits) fallDue(l *lane, e entry, at int64) {
	if d := l.dueLists(); d.pending.last.compare(dueTurn{at, e.lsn}) > 0 {
		ws.retractDue(l)
	}
	l.due.pending.add(dueTurn{at, e.lsn})
	ws.q.observers.offerDue(e, at)
	if ws.q.consumers.len() > 0 { // the timer is always a little late, which must not let the message expire (TTL-04)
		ws.q.setGrace(0, at)
	}
	if ws.q.keys.hasLastValues() {
		ws.q.keys.fallDue(e)
	}
}

// listIfDue is called for an entry that has become ready. If it was scheduled, it gets its turn by its due time again.
func (ws *Waits) listIfDue(l *lane, p index.Position) {
	switch e, ok := l.Entry(p); {
	case !ok || !wasScheduled(&e):
	case ws.deliversFromHead():
		l.MakeDue(p)
		l.dueLists().pending.add(turnOf(&e))
		l.admitFirstDue()
	default:
		l.dueLists().ready.add(turnOf(&e))
	}
}

// admitDue readies the due messages that may be delivered next.
func (ws *Waits) admitDue() {
	for l := range ws.q.lanes.each {
		d := l.due
		if d == nil {
			continue
		}
		from := &d.pending
		if ws.deliversFromHead() {
			from = &d.ready // the queue no longer has selectors or groups
		}
		for !from.empty() && (l.Ready() == 0 || ws.q.spendBudget()) {
			e, state := from.first(l)
			if state == 0 {
				break
			}
			from.pop(e.LSN)
			if state == index.StateDue {
				ws.q.makeReady(l.entry(&e), false)
			} else {
				ws.retractDue(l)
				ws.listIfDue(l, e.Position)
			}
		}
		if ws.deliversFromHead() {
			l.admitFirstDue()
		}
		d.pending.compact(l)
		d.ready.compact(l)
		if d.pending.empty() && (d.ready.empty() || l.Ready() == 0) {
			l.due = nil
		}
	}
}

// admitFirstDue makes the first due message ready if no other precedes it. It stays on its list, so that retractDue can find it.
func (l *lane) admitFirstDue() {
	if e, state := l.due.pending.first(l); state == index.StateDue {
		if head, ok := l.Peek(); !ok || precedes(&e, &head) {
			l.PutBack(e.Position)
		}
	}
}

// retractDue undoes admitFirstDue. Call it before a message returns to the lane, because that message may have the earlier turn.
// A dispatch must follow.
func (ws *Waits) retractDue(l *lane) {
	if l.due == nil || !ws.deliversFromHead() {
		return
	}
	if e, state := l.due.pending.first(l); state == index.StateReady {
		l.MakeDue(e.Position)
	}
}

// firstInTurn returns the ready or due message with the earliest turn. With untried it skips retried messages. The state is 0 if there
// is none.
func (l *lane) firstInTurn(untried bool) (first index.Entry, state index.States) {
	first, ok := l.FirstUnscheduled(untried)
	if ok {
		state = index.StateReady
	}
	if l.due != nil {
		for _, list := range [...]*dueList{&l.due.pending, &l.due.ready} {
			if e, itsState := list.first(l); itsState != 0 && (state == 0 || precedes(&e, &first)) {
				first, state = e, itsState
			}
		}
	}
	return first, state
}

// Groups, selectors and browsers find their messages in log order. Each defers the due messages that it meets, until it finds a message
// with a later turn or reaches the end.

// deferred has due messages, sorted by their turns.
type deferred []deferredMessage

type deferredMessage struct {
	dueTurn
	key Key // as in the heap that it came from
}

// maxDeferred bounds each list. Beyond it the earliest listed message goes next, even if an unlisted one was due before.
const maxDeferred = 16 << 10

// add lists a message, and reports whether it was new.
func (d *deferred) add(e *index.Entry, key Key) bool {
	m := deferredMessage{turnOf(e), key}
	i, found := slices.BinarySearchFunc(*d, m.dueTurn, deferredMessage.compare)
	if found {
		(*d)[i] = m
	} else {
		*d = slices.Insert(*d, i, m)
	}
	return !found
}

func (d *deferred) pop() deferredMessage { return takeFirst((*[]deferredMessage)(d)) }

func (d deferred) full() bool { return len(d) >= maxDeferred }

// precedes reports whether the list has a message with an earlier turn than e.
func (d deferred) precedes(e *index.Entry) bool {
	return len(d) > 0 && precedes(&index.Entry{LSN: d[0].lsn, Wait: segment.NewWait(segment.WaitScheduled, d[0].at)}, e)
}
