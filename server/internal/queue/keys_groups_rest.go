package queue

import (
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// groupRest is the messages behind a group's head.
type groupRest struct {
	scanned lsnList  // ascending
	late    lsnHeap  // became ready behind the scan, and are older than the head or the last of scanned
	due     deferred // taken from those two: see replaceHead
	size    int      // of all three
	gone    int      // an estimate of how many have left the queue
	// cut: the messages after the last of scanned are not listed, to save memory. A rescan finds them when the list has run out.
	cut bool
}

// largeGroup is the size from which a group's list is cut if memory is short.
const largeGroup = 8 << 10

func (r *groupRest) add(lsn, head segment.LSN) {
	if r.size++; lsn > r.scanned.write && lsn > head {
		r.scanned.push(lsn)
	} else {
		r.late.push(lsn, 0)
	}
}

func (r *groupRest) addDue(e *index.Entry) {
	if r.due.add(e, 0) {
		r.size++
	}
}

func (r *groupRest) popDue() segment.LSN {
	r.size--
	return r.due.pop().lsn
}

func (r *groupRest) onlyDue() bool { return r.size == len(r.due) }

func (r *groupRest) lateIsFirst() bool {
	return len(r.late) > 0 && (r.scanned.empty() || r.late[0].lsn < r.scanned.front())
}

// front returns the oldest message; deferred ones come last. There must be one.
func (r *groupRest) front() segment.LSN {
	if r.onlyDue() {
		return r.due[0].lsn
	}
	if r.lateIsFirst() {
		return r.late[0].lsn
	}
	return r.scanned.front()
}

// pop removes the message at the front and returns it.
func (r *groupRest) pop() segment.LSN {
	if r.onlyDue() {
		return r.popDue()
	}
	if r.size--; r.lateIsFirst() {
		return r.late.pop().lsn
	}
	return r.scanned.pop()
}

// popHead removes the message that stands for the group among the heads. Those are in log order, so it is the older candidate.
func (r *groupRest) popHead() segment.LSN {
	if len(r.due) > 0 && r.due[0].lsn < r.front() {
		return r.popDue()
	}
	return r.pop()
}

// keepOnly removes the messages for which keep is false.
func (r *groupRest) keepOnly(keep func(segment.LSN) bool) {
	old := r.scanned
	r.late.keepOnly(func(m keyedRecord) bool { return keep(m.lsn) })
	r.due = slices.DeleteFunc(r.due, func(m deferredMessage) bool { return !keep(m.lsn) })
	r.scanned, r.size, r.gone = lsnList{}, len(r.late)+len(r.due), 0
	for !old.empty() {
		// The last one stays, because it tells where the list was cut.
		if lsn := old.pop(); keep(lsn) || r.cut && old.empty() {
			r.scanned.push(lsn)
			r.size++
		}
	}
	if r.scanned.empty() {
		r.scanned = old
	}
}

// leavesUnlisted reports whether a message that joins a group is left off its list. So large groups leave half of the memory to the others.
func (gs *groups) leavesUnlisted(g messageGroup, lsn segment.LSN) bool {
	r := g.rest
	if r == nil || lsn <= r.scanned.write || lsn <= g.head {
		return false
	}
	r.cut = r.cut || r.size >= largeGroup && !gs.q.agenda.withinKeyLimit(2*gs.q.agenda.keyBytes)
	return r.cut
}

// leaveRest is called for a message that leaves the queue before its turn. A stuck group can lose any number of messages that way.
func (gs *groups) leaveRest(key Key, g messageGroup, lsn segment.LSN) {
	r := g.rest
	if r == nil || lsn < r.front() || lsn > max(r.scanned.write, g.head) {
		return
	}
	before := r.size
	if lsn == r.front() {
		r.pop()
	} else if r.gone++; 2*r.gone > r.size {
		r.keepOnly(func(other segment.LSN) bool { return other != lsn && (gs.q.Has(other) || gs.q.Err() != nil) })
	}
	gs.storeShortened(key, g, before-r.size)
}

// storeShortened stores a group whose rest has lost n messages.
func (gs *groups) storeShortened(key Key, g messageGroup, n int) {
	gs.keys.charge(-n * memberBytes)
	if g.rest.size == 0 {
		gs.incomplete = gs.incomplete || g.rest.cut
		g.rest = nil
		gs.keys.charge(-groupRestBytes)
	}
	gs.byKey[key] = g
}

// withinKeyLimit reports whether the groups, or the id indexes, of all queues may use the given memory.
func (a *Agenda) withinKeyLimit(bytes int64) bool {
	if a.KeyLimit == nil {
		return true
	}
	limit := a.KeyLimit()
	return limit == 0 || bytes < limit
}

// mayScan reports whether there is memory for the scan to go on. If not, the queue is dispatched again when there is.
func (gs *groups) mayScan() bool {
	const least = 64 << 10 // bytes that a queue may use in any case
	a := gs.q.agenda
	if gs.keys.bytes < least || a.withinKeyLimit(a.keyBytes) {
		return true
	}
	if !slices.Contains(a.outOfMemory, gs.q) {
		a.outOfMemory = append(a.outOfMemory, gs.q)
	}
	return false
}

// resumeScans schedules the queues whose scans have waited for memory, if there is some now. It reports whether it did.
func (a *Agenda) resumeScans() bool {
	if !a.withinKeyLimit(a.keyBytes) {
		return false
	}
	for _, q := range a.outOfMemory {
		a.schedule(q)
	}
	a.outOfMemory = nil
	return true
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
	} else {
		r.addDue(head)
		if gs.deferMembers(r) {
			g.head = r.pop()
		} else {
			g.head = r.popDue()
		}
	}
	gs.storeShortened(key, g, before-r.size)
	if g.head != head.LSN {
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
