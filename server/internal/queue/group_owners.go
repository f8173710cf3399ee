package queue

import "github.com/millrace-mq/millrace/segment"

// owners remembers which consumer got the last message of a group, so that the next one goes there too. Groups share a fixed number of
// slots. For a consumer that acks, this is only a preference. A no-ack consumer keeps its groups even while it cannot take a message,
// because nothing tells when it is done with the last one.
type owners [256]*Consumer

func (o *owners) slot(key Key) **Consumer { return &o[key%Key(len(o))] }

// ownerOf returns the consumer for the next message of a group, or nil if that message must wait for its owner. Some consumer must be
// able to take a message.
func (q *Queue) ownerOf(key Key) *Consumer {
	all := q.keys.groups
	if key == NoKey || q.rules.SingleActive {
		return q.pick()
	}
	if all.owners == nil {
		all.owners = new(owners)
	}
	slot := all.owners.slot(key)
	switch owner := *slot; {
	case owner == nil:
	case owner.canTake() && (owner.NoAck || owner.Priority == q.levels[0].priority):
		return owner
	case owner.NoAck:
		return nil
	}
	*slot = q.pick()
	return *slot
}

// awaitOwner sets a head aside until the owner of its group can take it, so that it holds up no other consumer's groups.
func (g *groups) awaitOwner(owner *Consumer, key Key, lsn segment.LSN) {
	if g.awaiting[owner] == nil {
		if g.awaiting == nil {
			g.awaiting = make(map[*Consumer]*lsnHeap)
		}
		g.awaiting[owner] = new(lsnHeap)
	}
	g.awaiting[owner].push(lsn, key)
}

// resumeOwners returns to the heads one message of each owner that can take one, and all messages of those that are gone.
func (g *groups) resumeOwners() {
	for owner, waiting := range g.awaiting {
		for more := owner.queue == nil || owner.canTake(); more; more = owner.queue == nil && len(*waiting) > 0 {
			head := waiting.pop()
			g.heads.push(head.lsn, head.key)
		}
		if len(*waiting) == 0 {
			delete(g.awaiting, owner)
		}
	}
}

// anyCanTake reports whether pick would find a consumer.
func (q *Queue) anyCanTake() bool {
	if q.rules.SingleActive {
		return q.pickActive() != nil
	}
	for i := range q.levels {
		l := &q.levels[i]
		for n := range l.consumers {
			if l.consumers[(l.turn+n)%len(l.consumers)].takesAny() {
				return true
			}
		}
	}
	return false
}

// shareGroups is called after a consumer has come or gone. It frees the slots of those that are gone, and those beyond a fair share.
func (q *Queue) shareGroups() {
	if q.keys == nil || q.keys.groups == nil {
		return
	}
	if q.keys.groups.resumeOwners(); q.keys.groups.owners == nil {
		return
	}
	slots, used := q.keys.groups.owners, 0
	for i, owner := range slots {
		if owner != nil && owner.queue != nil {
			used++
		} else {
			slots[i] = nil
		}
	}
	owned := make(map[*Consumer]int)
	for i, owner := range slots {
		if owner == nil || owner.NoAck {
			continue
		}
		if owned[owner]++; (owned[owner]-1)*q.consumers >= used {
			slots[i] = nil
		}
	}
	q.wake()
}
