package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// In a queue with groups, one message of a group is unsettled or waiting for a retry at a time: the group's head. Handing a consumer
// several would be faster, but a retry of the first could not hold back the others. The oldest head that is ready is delivered next.
// kept_groups.go has an exception.
//
// The queue scans only as far as it must to find such a message, and notes the messages that it passes in their groups. They stay ready in
// the index, where they expire, are moved or are dropped like any others. So each is checked again when its turn comes.
// group_rest.go keeps these lists small.

// groups is the part of keys for a queue with groups.
type groups struct {
	byKey map[Key]messageGroup
	// heads has the messages that may be deliverable: heads of groups, and messages without a group.
	heads    lsnHeap
	dueHeads deferred // taken from heads: see earliestHead
	// Before its scan, the queue finds the messages that hold their groups already. It has passed those before busyFrom.
	busyFrom  segment.LSN
	foundBusy bool
	// incomplete: a list that was cut has run out. Nothing is delivered before a rescan.
	incomplete bool

	streak  streak
	yielded bool // the last delivery passed over the group of the streak

	owners *owners // nil until a consumer gets a message of a group
	// awaiting has the heads that wait for the consumer that owns their groups.
	awaiting map[*Consumer]*lsnHeap

	kept keptGroups
}

type messageGroup struct {
	head segment.LSN
	rest *groupRest // nil if the scan has passed no other message
}

// streak counts how often in a row one group had the oldest deliverable message.
type streak struct {
	key    Key
	length int
}

// longStreak is the length from which on a group gives every other turn to the others.
const longStreak = 64

// Estimates of memory, in bytes.
const (
	groupBytes     = 64
	groupRestBytes = 120
	memberBytes    = 4
)

// join adds a message to its group. holds says that it is unsettled or waits for a retry; otherwise it is ready.
func (q *Queue) join(key Key, lsn segment.LSN, holds bool) {
	all := q.keys.groups
	g, known := all.byKey[key]
	switch {
	case key == NoKey:
	case !known:
		if all.byKey == nil {
			all.byKey = make(map[Key]messageGroup)
		}
		all.byKey[key] = messageGroup{head: lsn}
		q.keys.peak = max(q.keys.peak, len(all.byKey))
		q.chargeKeys(groupBytes)
	case q.leavesUnlisted(g, lsn):
		return
	case lsn != g.head:
		if g.rest == nil {
			g.rest = new(groupRest)
			q.chargeKeys(groupRestBytes)
		}
		first := lsn < g.head && !holds && !q.lanes.holdsGroup(g.head)
		if first {
			g.head, lsn = lsn, g.head
		}
		g.rest.add(lsn, g.head)
		q.chargeKeys(memberBytes)
		if all.byKey[key], lsn = g, g.head; !first {
			return
		}
	case g.rest != nil && len(g.rest.late) > 0 && g.rest.late[0].lsn < lsn: // an older message became ready while the head held the group
		g.head = g.rest.pop()
		g.rest.add(lsn, g.head)
		all.byKey[key], lsn = g, g.head
	}
	if !holds {
		all.heads.push(lsn, key)
	}
}

// holdingStates are the states in which a message holds back its group.
const holdingStates = index.StateTaken | index.StatesRetrying

func (ls *lanes) holdsGroup(lsn segment.LSN) bool {
	_, _, state := ls.lookup(lsn)
	return state&holdingStates != 0
}

// readyInGroup is called for a message that has become ready.
func (q *Queue) readyInGroup(e entry) {
	key := q.keyOf(e)
	if q.endKeeping(key, e.lsn); key == 0 && e.lsn < q.keys.next { // the index has lost it
		q.rescan()
	} else if e.lsn < q.keys.next || q.keys.groups.byKey[key].head == e.lsn {
		q.join(key, e.lsn, false)
	}
}

// leaveGroup takes a message out of its group. If it was the head, the next message follows.
func (q *Queue) leaveGroup(key Key, lsn segment.LSN) {
	all := q.keys.groups
	g := all.byKey[key]
	switch {
	case g.head != lsn:
		q.leaveRest(key, g, lsn)
		return
	case g.rest == nil:
		delete(all.byKey, key)
		q.chargeKeys(-groupBytes)
	default:
		g.head = g.rest.popHead()
		q.storeShortened(key, g, 1)
		all.heads.push(g.head, key)
	}
	q.wake()
}

// groupHead is a ready message that its group does not hold back.
type groupHead struct {
	lane  *lane // nil if there is no such message
	entry index.Entry
	key   Key
}

// nextHead finds the next message to deliver. The caller must take it, or call keepHead. Errors are those of scan.
func (q *Queue) nextHead() (groupHead, error) {
	all := q.keys.groups
	oldest, err := q.earliestHead()
	if oldest.lane == nil || oldest.key == NoKey || oldest.key != all.streak.key {
		all.streak, all.yielded = streak{key: oldest.key}, false
		return oldest, err
	}
	if all.streak.length++; all.streak.length < longStreak || all.yielded {
		all.yielded = false
		return oldest, nil
	}
	other, _ := q.earliestHead()
	if other.lane == nil || other.entry.LSN == oldest.entry.LSN {
		return oldest, nil
	}
	all.yielded = true
	q.keepHead(&oldest)
	return other, nil
}

// keepHead returns a message that nextHead has found.
func (q *Queue) keepHead(h *groupHead) { q.keys.groups.heads.push(h.entry.LSN, h.key) }

// oldestHead removes the oldest deliverable message from the heads, and scans if they have none.
func (q *Queue) oldestHead() (groupHead, error) {
	k, all := q.keys, q.keys.groups
	if !all.foundBusy {
		if err := q.findBusyGroups(); err != nil {
			return groupHead{}, err
		}
	}
	for {
		if all.incomplete {
			q.busy = true
			return groupHead{}, ErrBusy
		}
		if len(all.awaiting) > 0 {
			all.resumeOwners()
		}
		// A head ahead of the scan has come back from a retry, and older messages may not have been found yet.
		if len(all.heads) > 0 && (all.heads[0].lsn < k.next || !q.mayScanGroups()) {
			if head, err := q.popHead(); head.lane != nil || err != nil {
				return head, err
			}
			continue
		}
		if !q.mayScanGroups() {
			return groupHead{}, nil
		}
		switch found, err := q.scanNextInGroups(); {
		case found:
		case err != nil || len(all.heads) == 0:
			return groupHead{}, err
		default:
			k.next = q.lanes.lastPushed() + 1
		}
	}
}

// findBusyGroups notes the messages that hold their groups already. Errors are those of scan.
func (q *Queue) findBusyGroups() error {
	for all := q.keys.groups; !all.foundBusy; {
		l, e, state, key, err := q.scan(all.busyFrom, holdingStates)
		switch {
		case err != nil:
			return err
		case l == nil:
			all.foundBusy, all.kept.former = true, nil
		default:
			if all.busyFrom = e.LSN + 1; state != index.StateTaken || !q.noteKept(all.kept.former[e.LSN], key, e.LSN) {
				q.join(key, e.LSN, true)
			}
		}
	}
	return nil
}

// scanNextInGroups moves the scan past one message, and reports whether there was one. Errors are those of scan.
func (q *Queue) scanNextInGroups() (found bool, err error) {
	l, e, state, key, err := q.scan(q.keys.next, index.StatesAll)
	if l == nil {
		return false, err
	}
	if q.keys.next = e.LSN + 1; state == index.StateReady && q.keys.groups.byKey[key].head != e.LSN {
		q.join(key, e.LSN, false)
	}
	return true, nil
}

// popHead removes the oldest of the heads, and returns it if it is deliverable.
func (q *Queue) popHead() (groupHead, error) {
	all := q.keys.groups
	l, e, state := q.lanes.lookup(all.heads[0].lsn)
	if err := q.Err(); err != nil {
		return groupHead{}, err
	}
	if state != index.StateReady && !q.mayGoOn() {
		return groupHead{}, ErrBusy
	}
	head := all.heads.pop()
	if state == index.StateReady && head.key != NoKey && wasScheduled(&e) {
		if err := q.scanToTurn(&e); err != nil {
			all.heads.push(head.lsn, head.key)
			return groupHead{}, err
		}
	}
	switch {
	case head.key != NoKey && all.byKey[head.key].head != head.lsn:
	case state == index.StateReady && q.waits.inUse() && q.replaceHead(head.key, &e):
	case state == index.StateReady:
		return groupHead{l, e, head.key}, nil
	case state&holdingStates == 0 && head.key != NoKey:
		q.leaveGroup(head.key, head.lsn)
	}
	return groupHead{}, nil
}

// takeHead takes the next message that may be handed out and that accept agrees to. Without one the lane is nil. accept must keep the
// heads that it refuses.
func (q *Queue) takeHead(now int64, accept func(Key, segment.LSN) bool) (groupHead, error) {
	for {
		head, err := q.nextHead()
		if head.lane == nil {
			return head, err
		}
		if err = q.mayHandOut(head.lane, head.entry.LSN); err != nil {
			q.keepHead(&head)
			return groupHead{}, err
		}
		if accept(head.key, head.entry.LSN) {
			if head.lane.Take(head.entry.Position); !q.diesAtItsTurn(head.lane, &head.entry, now) {
				return head, nil
			}
		}
		if !q.mayGoOn() {
			return groupHead{}, ErrBusy
		}
	}
}

// nextInGroups takes the next message of a queue with groups, and returns its consumer. Without one the lane is nil.
func (q *Queue) nextInGroups(now int64) (c *Consumer, l *lane, e index.Entry, err error) {
	if q.stalled = !q.anyCanTake(); q.stalled {
		return nil, nil, e, nil
	}
	q.keys.groups.restorePassed()
	head, err := q.takeHead(now, func(key Key, lsn segment.LSN) bool {
		all := q.keys.groups
		if g, kept := all.kept.byKey[key]; kept {
			c = q.ownerOfKept(g.owner, key, lsn)
		} else if c = q.ownerOf(key); c == nil && all.owners != nil && all.owners.bound[key].owner != nil {
			all.awaitOwner(all.owners.bound[key].owner, key, lsn)
		} else if c == nil { // the last consumer with room has just stalled
			all.kept.passed = append(all.kept.passed, keyedLSN{lsn, key})
		}
		if c != nil && q.declinedBy(c, lsn) {
			c = q.redirect(c, key, lsn)
		}
		return c != nil
	})
	return c, head.lane, head.entry, err
}
