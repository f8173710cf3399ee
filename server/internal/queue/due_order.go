package queue

import (
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Groups, selectors and browsers find their messages in log order. Each defers the due messages that it meets, until it finds a message
// with a later turn or reaches the end.

// deferred has due messages, sorted by their turns.
type deferred []deferredMessage

type deferredMessage struct {
	dueTurn
	key Key // as in the heap that it came from
}

// mostDeferred bounds each list. Beyond it the earliest listed message goes next, even if an unlisted one was due before.
const mostDeferred = 16 << 10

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

func (d *deferred) pop() deferredMessage {
	first := (*d)[0]
	if *d = (*d)[1:]; len(*d) == 0 {
		*d = nil
	}
	return first
}

func (d deferred) full() bool { return len(d) >= mostDeferred }

// precedes reports whether the list has a message with an earlier turn than e.
func (d deferred) precedes(e *index.Entry) bool {
	return len(d) > 0 && precedes(&index.Entry{LSN: d[0].lsn, Wait: segment.NewWait(segment.WaitScheduled, d[0].at)}, e)
}

// peekInTurn returns the next message of the lane that front has returned, for a consumer without a selector.
func (q *Queue) peekInTurn(l *lane) (index.Entry, bool) {
	if l.due != nil {
		if e, state := l.firstInTurn(false); state == index.StateReady && q.mayHandOut(l, e.LSN) == nil {
			return e, true
		}
	}
	return l.Peek()
}

// earliestHead is oldestHead in the order of turns.
func (gs *groups) earliestHead() (groupHead, error) {
	for {
		head, err := gs.oldestHead()
		switch {
		case err != nil:
			return head, err
		case head.lane != nil && wasScheduled(&head.entry) && !gs.dueHeads.full():
			gs.dueHeads.add(&head.entry, head.key)
			continue
		case len(gs.dueHeads) == 0 || head.lane != nil && !gs.dueHeads.precedes(&head.entry):
			return head, nil
		case head.lane != nil:
			gs.putBackHead(&head)
		}
		due := gs.dueHeads.pop()
		if l, e, state := gs.q.lanes.lookup(due.lsn); state == index.StateReady && (due.key == NoKey || gs.byKey[due.key].head == due.lsn) {
			return groupHead{l, e, due.key}, nil
		}
		gs.heads.push(due.lsn, due.key) // popHead deals with outdated heads
	}
}

// scanToTurn moves the scan of groups past all messages that may precede a due one. Errors are those of scan.
func (gs *groups) scanToTurn(due *index.Entry) error {
	for gs.mayScan() {
		if l, e, _ := gs.q.lanes.seek(gs.keys.next, index.StatesAll); l == nil || !wasScheduled(&e) && precedes(due, &e) {
			break
		}
		if found, err := gs.scanNext(); !found {
			return err
		}
	}
	return nil
}

// replaceHead gives a group's turn to a member that precedes its ready head, and reports whether there is one.
func (gs *groups) replaceHead(key Key, head *index.Entry) bool {
	g := gs.byKey[key]
	r := g.rest
	if r == nil || !wasScheduled(head) && !r.due.precedes(head) {
		return false
	}
	before := r.size
	if !wasScheduled(head) {
		g.head = r.popDue()
		r.add(head.LSN, g.head)
	} else if r.addDue(head); gs.deferMembers(r) {
		g.head = r.pop()
	} else {
		g.head = r.popDue()
	}
	if gs.storeShortened(key, g, before-r.size); g.head != head.LSN {
		gs.heads.push(g.head, key)
	}
	return g.head != head.LSN
}

// deferMembers defers the due messages at the front of a group's rest, and reports whether the next member precedes them all.
func (gs *groups) deferMembers(r *groupRest) bool {
	for !r.onlyDue() && !r.due.full() {
		_, e, state := gs.q.lanes.lookup(r.front())
		switch {
		case gs.q.Err() != nil:
			return false
		case state == 0:
			r.pop()
		case wasScheduled(&e):
			r.pop()
			r.addDue(&e)
		default:
			return !r.due.precedes(&e)
		}
	}
	return false
}

// Browse appends the next messages of those that were in the queue at its first call, and none at the end. They come in the order of
// delivery, with unsettled and waiting ones in between. The state lock is held.
func (q *Queue) Browse(dst []segment.LSN, b *Browsing) ([]segment.LSN, error) {
	if !q.waits.inUse() {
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
				if b.due.add(&e, 0); b.due.full() {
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
