package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A consumer that [Consumer.OwnsGroups] keeps a group for as long as it holds one of its messages, and gets the next ones meanwhile. The
// messages that it holds leave the group's list, so the head is the next message for it. Nobody else gets that head.
//
// A queue with retry delays does not allow this, because a retry of one message could not hold back the later ones.

// keptGroups is the part of groups for such consumers.
type keptGroups struct {
	byKey    map[Key]keptGroup
	messages map[segment.LSN]*Consumer
	// former is messages as it was before a rescan. The scan for busy groups restores those that are still held.
	former map[segment.LSN]*Consumer
	passed []keyedLSN // heads that a get has passed over; the next hand-out restores them
}

type keptGroup struct {
	owner *Consumer
	held  int
}

// keptBytes estimates the memory for one held message of a kept group.
const keptBytes = 64

// keepGroup is called when a consumer has been given the head of a group, and must settle it.
func (q *Queue) keepGroup(c *Consumer, e entry) {
	if key := q.keyOf(e); c.OwnsGroups && q.rules.RetryDelays == "" && q.rules.RetryMin == 0 && q.noteKept(c, key, e.lsn) {
		q.leaveGroup(key, e.lsn)
	}
}

// noteKept notes that a consumer holds a message of a group, and reports whether it keeps that group.
func (q *Queue) noteKept(c *Consumer, key Key, lsn segment.LSN) bool {
	k := &q.keys.groups.kept
	g, known := k.byKey[key]
	if c == nil || key <= NoKey || known && g.owner.Session != c.Session {
		return false
	}
	if k.byKey == nil {
		k.byKey, k.messages = make(map[Key]keptGroup), make(map[segment.LSN]*Consumer)
	}
	k.byKey[key], k.messages[lsn] = keptGroup{c, g.held + 1}, c
	q.keys.peak = max(q.keys.peak, len(k.messages))
	q.chargeKeys(keptBytes)
	return true
}

// endKeeping is called for a message that returns or leaves. If it was the last that its consumer held of a kept group, the group is free.
func (q *Queue) endKeeping(key Key, lsn segment.LSN) {
	all := q.keys.groups
	k := &all.kept
	if k.messages[lsn] == nil {
		return
	}
	delete(k.messages, lsn)
	q.chargeKeys(-keptBytes)
	g := k.byKey[key]
	if g.held--; g.held > 0 {
		k.byKey[key] = g
		return
	}
	delete(k.byKey, key)
	if rest, ok := all.byKey[key]; ok {
		all.heads.push(rest.head, key)
		q.wake()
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
func (q *Queue) ownerOfKept(owner *Consumer, key Key, head segment.LSN) *Consumer {
	switch {
	case !owner.Active() || owner.Reading != nil:
	case owner.canTake():
		return owner
	default:
		q.keys.groups.awaitOwner(owner, key, head)
	}
	return nil
}

// isFreeForGet reports whether a get may take the head of a group.
func (q *Queue) isFreeForGet(key Key, head segment.LSN) bool {
	k := &q.keys.groups.kept
	g, kept := k.byKey[key]
	if kept && g.owner.Active() && g.owner.Reading == nil {
		k.passed = append(k.passed, keyedLSN{head, key})
	}
	return !kept
}

func (g *groups) restorePassed() {
	for _, head := range g.kept.passed {
		g.heads.push(head.lsn, head.key)
	}
	g.kept.passed = nil
}

// isNextInGroup reports whether a session may acquire a ready message: no older message of its group is ready, and nobody else holds the
// group. Errors are those of scan.
func (q *Queue) isNextInGroup(s *Session, e entry) (bool, error) {
	k, all := q.keys, q.keys.groups
	if err := q.findBusyGroups(); err != nil {
		return false, err
	}
	for k.next <= e.lsn {
		if !q.mayScanGroups() {
			return false, nil
		}
		if found, err := q.scanNextInGroups(); !found {
			return false, err
		}
	}
	key := q.keyOf(e)
	if g, kept := all.kept.byKey[key]; key == NoKey || kept && g.owner.Session != s {
		return key == NoKey, nil
	}
	for {
		if all.incomplete {
			q.agenda.schedule(q)
			return false, ErrBusy
		}
		g, known := all.byKey[key]
		if !known || g.head == e.lsn {
			return known, nil
		}
		if _, _, state := q.lanes.lookup(g.head); state&(index.StateReady|holdingStates) != 0 || q.Err() != nil {
			return false, q.Err()
		}
		if !q.mayGoOn() {
			return false, ErrBusy
		}
		q.leaveGroup(key, g.head)
	}
}

// dropStaleHeads bounds the heads of a queue whose messages are acquired: no delivery removes them there.
func (q *Queue) dropStaleHeads() {
	if len(q.keys.groups.heads) > 4*q.Ready()+keptKeys {
		q.rescan()
	}
}
