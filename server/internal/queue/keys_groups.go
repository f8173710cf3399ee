package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// In a queue with groups, one message of a group is unsettled or waiting for a retry at a time: the group's head. Handing a consumer
// several would be faster, but a retry of the first could not hold back the others. The oldest head that is ready is delivered next.
// keys_groups_kept.go has an exception.
//
// The queue scans only as far as it must to find such a message, and notes the messages that it passes in their groups. They stay ready in
// the index, where they expire, are moved or are dropped like any others. So each is checked again when its turn comes.
// keys_groups_rest.go keeps these lists small.

// groups is the part of keys for a queue with groups.
type groups struct {
	q     *Queue
	keys  *keys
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

// longStreak is the length at which a group gives every other turn to the others.
const longStreak = 64

// Estimates of memory, in bytes.
const (
	groupBytes     = 64
	groupRestBytes = 120
	memberBytes    = 4
)

// join adds a message to its group. holds says that it is unsettled or waits for a retry; otherwise it is ready.
func (gs *groups) join(key Key, lsn segment.LSN, holds bool) {
	g, known := gs.byKey[key]
	switch {
	case key == NoKey:
	case !known:
		if gs.byKey == nil {
			gs.byKey = make(map[Key]messageGroup)
		}
		gs.byKey[key] = messageGroup{head: lsn}
		gs.keys.peak = max(gs.keys.peak, len(gs.byKey))
		gs.keys.charge(groupBytes)
	case gs.leavesUnlisted(g, lsn):
		return
	case lsn != g.head:
		if g.rest == nil {
			g.rest = new(groupRest)
			gs.keys.charge(groupRestBytes)
		}
		first := lsn < g.head && !holds && !gs.q.lanes.blocksGroup(g.head)
		if first {
			g.head, lsn = lsn, g.head
		}
		g.rest.add(lsn, g.head)
		gs.keys.charge(memberBytes)
		if gs.byKey[key], lsn = g, g.head; !first {
			return
		}
	case g.rest != nil && len(g.rest.late) > 0 && g.rest.late[0].lsn < lsn: // an older message became ready while the head held the group
		g.head = g.rest.pop()
		g.rest.add(lsn, g.head)
		gs.byKey[key], lsn = g, g.head
	}
	if !holds {
		gs.heads.push(lsn, key)
	}
}

// blockingStates are the states in which a message holds back its group.
const blockingStates = index.StateTaken | index.StatesRetrying

func (ls *lanes) blocksGroup(lsn segment.LSN) bool {
	_, _, state := ls.lookup(lsn)
	return state&blockingStates != 0
}

// GroupIsFree reports whether a new message with a key would be the head of its group.
func (q *Queue) GroupIsFree(key Key) bool {
	gs := q.keys.grouped()
	if gs == nil {
		return true
	}
	_, known := gs.byKey[key]
	return !known && gs.mayScan()
}

// ready is called for a message that has become ready.
func (gs *groups) ready(e entry) {
	key := gs.keys.of(e)
	gs.endKeeping(key, e.lsn)
	if key == 0 && e.lsn < gs.keys.next { // the index has lost the key
		gs.q.rescan()
	} else if e.lsn < gs.keys.next || gs.byKey[key].head == e.lsn {
		gs.join(key, e.lsn, false)
	}
}

// leave takes a message out of its group. If it was the head, the next message follows.
func (gs *groups) leave(key Key, lsn segment.LSN) {
	g := gs.byKey[key]
	switch {
	case g.head != lsn:
		gs.leaveRest(key, g, lsn)
		return
	case g.rest == nil:
		delete(gs.byKey, key)
		gs.keys.charge(-groupBytes)
	default:
		g.head = g.rest.popHead()
		gs.storeShortened(key, g, 1)
		gs.heads.push(g.head, key)
	}
	gs.q.wake()
}

// groupHead is a ready message that its group does not hold back.
type groupHead struct {
	lane  *lane // nil if there is no such message
	entry index.Entry
	key   Key
}

// nextHead finds the next message to deliver. The caller must take it, or call putBackHead. Errors are those of scan.
func (gs *groups) nextHead() (groupHead, error) {
	oldest, err := gs.earliestHead()
	if oldest.lane == nil || oldest.key == NoKey || oldest.key != gs.streak.key {
		gs.streak, gs.yielded = streak{key: oldest.key}, false
		return oldest, err
	}
	if gs.streak.length++; gs.streak.length < longStreak || gs.yielded {
		gs.yielded = false
		return oldest, nil
	}
	other, _ := gs.earliestHead()
	if other.lane == nil || other.entry.LSN == oldest.entry.LSN {
		return oldest, nil
	}
	gs.yielded = true
	gs.putBackHead(&oldest)
	return other, nil
}

// mayYield reports whether the group with the oldest message has yet to reach the streak at which it lets other groups pass. gs may be nil.
func (gs *groups) mayYield() bool {
	return gs != nil && gs.q.lanes.ready() > 1 && gs.streak.key != NoKey && 0 < gs.streak.length && gs.streak.length <= longStreak
}

// putBackHead returns a message that nextHead has found.
func (gs *groups) putBackHead(h *groupHead) { gs.heads.push(h.entry.LSN, h.key) }

// oldestHead removes the oldest deliverable message from the heads, and scans if they have none.
func (gs *groups) oldestHead() (groupHead, error) {
	k := gs.keys
	if !gs.foundBusy {
		if err := gs.findBusy(); err != nil {
			return groupHead{}, err
		}
	}
	for {
		if gs.incomplete {
			gs.q.busy = true
			return groupHead{}, ErrBusy
		}
		if len(gs.awaiting) > 0 {
			gs.resumeOwners()
		}
		// A head ahead of the scan has come back from a retry, and older messages may not have been found yet.
		if len(gs.heads) > 0 && (gs.heads[0].lsn < k.next || !gs.mayScan()) {
			if head, err := gs.popHead(); head.lane != nil || err != nil {
				return head, err
			}
			continue
		}
		if !gs.mayScan() {
			return groupHead{}, nil
		}
		switch found, err := gs.scanNext(); {
		case found:
		case err != nil || len(gs.heads) == 0:
			return groupHead{}, err
		default:
			k.next = gs.q.lanes.lastPushed() + 1
		}
	}
}

// findBusy notes the messages that hold their groups already. Errors are those of scan.
func (gs *groups) findBusy() error {
	for !gs.foundBusy {
		l, e, state, key, err := gs.keys.scan(gs.busyFrom, blockingStates)
		switch {
		case err != nil:
			return err
		case l == nil:
			gs.foundBusy, gs.kept.former = true, nil
		default:
			if gs.busyFrom = e.LSN + 1; state != index.StateTaken || !gs.noteKept(gs.kept.former[e.LSN], key, e.LSN) {
				gs.join(key, e.LSN, true)
			}
		}
	}
	return nil
}

// scanNext moves the scan past one message, and reports whether there was one. Errors are those of scan.
func (gs *groups) scanNext() (found bool, err error) {
	l, e, state, key, err := gs.keys.scan(gs.keys.next, index.StatesAll)
	if l == nil {
		return false, err
	}
	if gs.keys.next = e.LSN + 1; state == index.StateReady && gs.byKey[key].head != e.LSN {
		gs.join(key, e.LSN, false)
	}
	return true, nil
}

// popHead removes the oldest of the heads, and returns it if it is deliverable.
func (gs *groups) popHead() (groupHead, error) {
	l, e, state := gs.q.lanes.lookup(gs.heads[0].lsn)
	if err := gs.q.Err(); err != nil {
		return groupHead{}, err
	}
	if state != index.StateReady && !gs.q.spendBudget() {
		return groupHead{}, ErrBusy
	}
	head := gs.heads.pop()
	if state == index.StateReady && head.key != NoKey && wasScheduled(&e) {
		if err := gs.scanToTurn(&e); err != nil {
			gs.heads.push(head.lsn, head.key)
			return groupHead{}, err
		}
	}
	switch {
	case head.key != NoKey && gs.byKey[head.key].head != head.lsn:
	case state == index.StateReady && gs.q.waits.inUse() && gs.replaceHead(head.key, &e):
	case state == index.StateReady:
		return groupHead{l, e, head.key}, nil
	case state&blockingStates == 0 && head.key != NoKey:
		gs.leave(head.key, head.lsn)
	}
	return groupHead{}, nil
}

// takeHead takes the next message that may be handed out and that accept agrees to. Without one the lane is nil. accept must keep the
// heads that it refuses.
func (gs *groups) takeHead(now int64, accept func(Key, segment.LSN) bool) (groupHead, error) {
	for {
		head, err := gs.nextHead()
		if head.lane == nil {
			return head, err
		}
		if err = gs.q.mayHandOut(head.lane, head.entry.LSN); err != nil {
			gs.putBackHead(&head)
			return groupHead{}, err
		}
		if accept(head.key, head.entry.LSN) {
			head.lane.Take(head.entry.Position)
			if !gs.q.diesAtItsTurn(head.lane, &head.entry, now) {
				return head, nil
			}
		}
		if !gs.q.spendBudget() {
			return groupHead{}, ErrBusy
		}
	}
}

// next takes the next message of a queue with groups, and returns its consumer. Without one the lane is nil.
func (gs *groups) next(now int64) (c *Consumer, l *lane, e index.Entry, err error) {
	if gs.q.stalled = !gs.q.consumers.anyCanTake(gs.q.rules); gs.q.stalled {
		return nil, nil, e, nil
	}
	gs.restorePassed()
	head, err := gs.takeHead(now, func(key Key, lsn segment.LSN) bool {
		if g, kept := gs.kept.byKey[key]; kept {
			c = gs.ownerOfKept(g.owner, key, lsn)
		} else if c = gs.ownerOf(key); c == nil && gs.owners != nil && gs.owners.bound[key].owner != nil {
			gs.awaitOwner(gs.owners.bound[key].owner, key, lsn)
		} else if c == nil { // the last consumer with room has just stalled
			gs.kept.passed = append(gs.kept.passed, keyedRecord{key, lsn})
		}
		if c != nil && gs.q.declines.excludes(c, lsn) {
			c = gs.redirect(c, key, lsn)
		}
		return c != nil
	})
	return c, head.lane, head.entry, err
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

// block makes a claimed message hold back its group, even if the scan has not found that yet. The move may fail.
func (gs *groups) block(e entry) {
	if key := gs.keys.of(e); key > NoKey && gs.byKey[key].head == 0 {
		gs.join(key, e.lsn, true)
	}
}
