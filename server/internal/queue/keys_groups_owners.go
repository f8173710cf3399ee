package queue

import "github.com/millrace-mq/millrace/segment"

// owners remembers which consumer got the last message of a group, so that the next one goes there too.
type owners struct {
	// slots are shared by all groups, and only a preference.
	slots [256]*Consumer
	// bound has the groups of no-ack consumers. Such a consumer keeps its groups even while it cannot take a message, because the queue
	// cannot know when it is done with the last one. To bound the map, a group is released once its consumer has had many messages of other
	// groups.
	bound map[Key]binding
	given map[*Consumer]uint64 // counts the messages of bound groups
}

type binding struct {
	owner *Consumer
	last  uint64 // the owner's count at the group's last message
}

// A queue has at most maxBindings bindings, or minBindings if its virtual host is short of memory.
const (
	maxBindings  = 128 << 10
	minBindings  = 2 << 10
	bindingBytes = 48
)

// ownerOf returns the consumer for the next message of a group, or nil if that message must wait for its owner. Some consumer must be
// able to take a message.
func (gs *groups) ownerOf(key Key) *Consumer {
	if key == NoKey || gs.q.rules.SingleActive {
		return gs.q.consumers.pick(gs.q.rules)
	}
	if gs.owners == nil {
		gs.owners = new(owners)
	}
	o := gs.owners
	owner := o.bound[key].owner
	if owner == nil {
		slot := &o.slots[key%Key(len(o.slots))]
		if c := *slot; c == nil || !c.canTake() || c.Priority != gs.q.consumers.first().Priority {
			*slot = gs.q.consumers.pick(gs.q.rules)
		}
		owner = *slot
	} else if !owner.canTake() {
		return nil
	}
	if owner != nil && owner.NoAck { // a session can stall at any time, without the lock
		gs.bind(key, owner)
	}
	return owner
}

// bind notes that a no-ack consumer gets a message of a group.
func (gs *groups) bind(key Key, c *Consumer) {
	o, a := gs.owners, gs.q.agenda
	if o.bound == nil {
		o.bound, o.given = make(map[Key]binding), make(map[*Consumer]uint64)
	}
	before := len(o.bound)
	o.given[c]++
	if o.bound[key] = (binding{c, o.given[c]}); len(o.bound) == before {
		return
	}
	if a.ownerBytes += bindingBytes; before >= maxBindings || before >= minBindings && !a.withinKeyLimit(a.ownerBytes) {
		recent := uint64(before / 2 / len(o.given))
		gs.keepBindings(func(b binding) bool { return o.given[b.owner]-b.last <= recent })
	}
}

// keepBindings releases the groups for which keep is false.
func (gs *groups) keepBindings(keep func(binding) bool) {
	o, kept := gs.owners, make(map[Key]binding) // maps never shrink
	for key, b := range o.bound {
		if keep(b) {
			kept[key] = b
		}
	}
	gs.q.agenda.ownerBytes -= bindingBytes * int64(len(o.bound)-len(kept))
	o.bound = kept
}

// awaitOwner sets a head aside until the owner of its group can take it, so that it holds up no other consumer's groups.
func (gs *groups) awaitOwner(owner *Consumer, key Key, lsn segment.LSN) {
	if gs.awaiting[owner] == nil {
		if gs.awaiting == nil {
			gs.awaiting = make(map[*Consumer]*lsnHeap)
		}
		gs.awaiting[owner] = new(lsnHeap)
	}
	waiting := gs.awaiting[owner]
	if len(*waiting) > 2*len(gs.byKey)+maxIdleKeys { // most have expired or were dropped
		waiting.keepOnly(func(head keyedRecord) bool { return gs.byKey[head.key].head == head.lsn })
	}
	waiting.push(lsn, key)
}

// resumeOwners returns to the heads one message of each owner that can take one, and all messages of those that are gone.
func (gs *groups) resumeOwners() {
	for owner, waiting := range gs.awaiting {
		for more := owner.queue == nil || owner.canTake(); more; more = owner.queue == nil && len(*waiting) > 0 {
			head := waiting.pop()
			gs.heads.push(head.lsn, head.key)
		}
		if len(*waiting) == 0 {
			delete(gs.awaiting, owner)
		}
	}
}

// rebalance is called after a consumer has come or gone. It frees the groups of those that are gone, and the slots beyond a fair share.
// gs may be nil.
func (gs *groups) rebalance() {
	if gs == nil {
		return
	}
	gs.resumeOwners()
	if gs.owners == nil {
		return
	}
	o := gs.owners
	for c := range o.given {
		if c.queue == nil {
			delete(o.given, c)
			gs.keepBindings(func(b binding) bool { return b.owner != c })
		}
	}
	slots, used := &o.slots, 0
	for i, owner := range slots {
		if owner != nil && owner.queue != nil {
			used++
		} else {
			slots[i] = nil
		}
	}
	owned := make(map[*Consumer]int)
	for i, owner := range slots {
		if owner == nil {
			continue
		}
		if owned[owner]++; (owned[owner]-1)*gs.q.consumers.len() >= used {
			slots[i] = nil
		}
	}
	gs.q.wake()
}

// redirect returns the consumer for a group's head that c has declined. That is c if all have declined it. It is nil if the others are busy,
// and the head then waits for one of them without holding up other groups.
func (gs *groups) redirect(c *Consumer, key Key, lsn segment.LSN) *Consumer {
	var busy *Consumer
	for other := range gs.q.consumers.each {
		switch {
		case !other.Active() || gs.q.declines.excludes(other, lsn):
		case other.canTake():
			return other
		case busy == nil || busy.Late():
			busy = other
		}
	}
	if busy == nil {
		return c
	}
	gs.awaitOwner(busy, key, lsn)
	return nil
}
