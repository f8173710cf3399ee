package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A consumer that [Consumer.OwnsGroups] keeps a group for as long as it holds one of its messages, and gets the next ones meanwhile. The
// messages that it holds leave the group's list, so the head is the next message for it. No other consumer gets that head.
//
// A queue with retry delays does not allow this, because a retry of one message could not hold back the later ones.
//
// An [AutoAck] keeps its group in the same way, in any queue.

// keptGroups is the part of groups for such consumers.
type keptGroups struct {
	byKey    map[Key]keptGroup
	messages map[segment.LSN]*Consumer
	// former is messages as it was before a rescan. The scan for busy groups restores those that are still held.
	former map[segment.LSN]*Consumer
	passed []keyedRecord // heads that a get has passed over; the next hand-out restores them
}

type keptGroup struct {
	owner *Consumer
	held  int
}

// keptBytes estimates the memory for one held message of a kept group.
const keptBytes = 64

// keep is called when a consumer has been given the head of a group, and must settle it.
func (gs *groups) keep(c *Consumer, e entry) {
	if c.OwnsGroups && gs.q.rules.RetryDelays == "" && gs.q.rules.RetryMin == 0 {
		gs.letFollow(c, e)
	}
}

// letFollow allows a consumer the next message of a group while e is in flight. It does nothing if c is nil.
func (gs *groups) letFollow(c *Consumer, e entry) {
	if key := gs.keys.of(e); gs.noteKept(c, key, e.lsn) {
		gs.leave(key, e.lsn)
	}
}

// noteKept notes that a consumer holds a message of a group, and reports whether it keeps that group.
func (gs *groups) noteKept(c *Consumer, key Key, lsn segment.LSN) bool {
	k := &gs.kept
	g, known := k.byKey[key]
	if c == nil || key <= NoKey || known && g.owner.Session != c.Session {
		return false
	}
	if k.byKey == nil {
		k.byKey, k.messages = make(map[Key]keptGroup), make(map[segment.LSN]*Consumer)
	}
	k.byKey[key], k.messages[lsn] = keptGroup{c, g.held + 1}, c
	gs.keys.peak = max(gs.keys.peak, len(k.messages))
	gs.keys.charge(keptBytes)
	return true
}

// endKeeping is called for a message that returns or leaves. If it was the last that its consumer held of a kept group, the group is free.
func (gs *groups) endKeeping(key Key, lsn segment.LSN) {
	k := &gs.kept
	if k.messages[lsn] == nil {
		return
	}
	delete(k.messages, lsn)
	gs.keys.charge(-keptBytes)
	g := k.byKey[key]
	if g.held--; g.held > 0 {
		k.byKey[key] = g
		return
	}
	delete(k.byKey, key)
	if rest, ok := gs.byKey[key]; ok {
		gs.heads.push(rest.head, key)
		gs.q.wake()
	}
}

// afterRescan returns the state with which a new scan begins.
func (k *keptGroups) afterRescan() keptGroups {
	if k.former != nil { // the last scan had not restored all
		return keptGroups{former: k.former}
	}
	return keptGroups{former: k.messages}
}

// ownerOfKept returns the owner of a kept group if it can take the group's head now. Otherwise the head waits until the owner can, or until
// the group is free.
func (gs *groups) ownerOfKept(owner *Consumer, key Key, head segment.LSN) *Consumer {
	switch {
	case !owner.Active() || owner.Reading != nil:
	case owner.canTake():
		return owner
	default:
		gs.awaitOwner(owner, key, head)
	}
	return nil
}

// isFreeForGet reports whether a get may take the head of a group.
func (gs *groups) isFreeForGet(key Key, head segment.LSN) bool {
	k := &gs.kept
	g, kept := k.byKey[key]
	if kept && g.owner.Active() && g.owner.Reading == nil {
		k.passed = append(k.passed, keyedRecord{key, head})
	}
	return !kept
}

func (gs *groups) restorePassed() {
	for _, head := range gs.kept.passed {
		gs.heads.push(head.lsn, head.key)
	}
	gs.kept.passed = nil
}

// isNext reports whether a session may acquire a ready message: no older message of its group is ready, and no other session holds the
// group. Errors are those of scan.
func (gs *groups) isNext(s *Session, e entry) (bool, error) {
	k := gs.keys
	if err := gs.findBusy(); err != nil {
		return false, err
	}
	for k.next <= e.lsn {
		if !gs.mayScan() {
			return false, nil
		}
		if found, err := gs.scanNext(); !found {
			return false, err
		}
	}
	key := gs.keys.of(e)
	if g, kept := gs.kept.byKey[key]; key == NoKey || kept && g.owner.Session != s {
		return key == NoKey, nil
	}
	for {
		if gs.incomplete {
			gs.q.agenda.schedule(gs.q)
			return false, ErrBusy
		}
		g, known := gs.byKey[key]
		if !known || g.head == e.lsn {
			return known, nil
		}
		if _, _, state := gs.q.lanes.lookup(g.head); state&(index.StateReady|blockingStates) != 0 || gs.q.Err() != nil {
			return false, gs.q.Err()
		}
		if !gs.q.spendBudget() {
			return false, ErrBusy
		}
		gs.leave(key, g.head)
	}
}

// dropStaleHeads bounds the heads of a queue whose messages are acquired: no delivery removes them there.
func (gs *groups) dropStaleHeads() {
	if len(gs.heads) > 4*gs.q.Ready()+maxIdleKeys {
		gs.q.rescan()
	}
}
