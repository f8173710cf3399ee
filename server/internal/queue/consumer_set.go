package queue

import (
	"cmp"
	"slices"
)

// consumerSet is the part of a queue that has its consumers and decides whose turn it is. Observers are not in it.
type consumerSet struct {
	levels []consumerLevel // highest priority first
	count  int
	active *Consumer // gets all messages under Rules.SingleActive; nil without consumers

	withdrawn *Consumer // a former active one, until its deliveries have returned
}

// consumerLevel has the consumers of one priority, which are served round-robin. They form a linked list, oldest first, so that closing a
// connection with many of them takes linear time.
type consumerLevel struct {
	priority    int
	count       int
	first, last *Consumer
	turn        *Consumer // the next one to ask; nil after the last
}

// levelLinks are a consumer's neighbours in its level.
type levelLinks struct{ prev, next *Consumer }

// nextWithRoom returns the first consumer from the turn on that can take any message, or nil.
func (l *consumerLevel) nextWithRoom() *Consumer {
	c := l.turn
	for range l.count {
		if c == nil {
			c = l.first
		}
		if c.takesAny() {
			return c
		}
		c = c.links.next
	}
	return nil
}

func (cs *consumerSet) len() int { return cs.count }

func (cs *consumerSet) singleActive() *Consumer { return cs.active }

// await stops deliveries to the active consumer on behalf of a withdrawn one. nil resumes them.
func (cs *consumerSet) await(withdrawn *Consumer) { cs.withdrawn = withdrawn }

func (cs *consumerSet) awaited() *Consumer { return cs.withdrawn }

// first returns the oldest consumer of the highest priority. The set must not be empty.
func (cs *consumerSet) first() *Consumer { return cs.levels[0].first }

// each yields the consumers, highest priority first.
func (cs *consumerSet) each(yield func(*Consumer) bool) {
	for i := range cs.levels {
		for c := cs.levels[i].first; c != nil; c = c.links.next {
			if !yield(c) {
				return
			}
		}
	}
}

// levelOf returns the index that a consumer's level has, or would have.
func (cs *consumerSet) levelOf(c *Consumer) (i int, found bool) {
	return slices.BinarySearchFunc(cs.levels, c.Priority, func(l consumerLevel, p int) int { return cmp.Compare(p, l.priority) })
}

func (cs *consumerSet) add(c *Consumer) {
	i, found := cs.levelOf(c)
	if !found {
		cs.levels = slices.Insert(cs.levels, i, consumerLevel{priority: c.Priority})
	}
	l := &cs.levels[i]
	if c.links = (levelLinks{prev: l.last}); l.last != nil {
		l.last.links.next = c
	}
	l.first, l.last, l.turn = cmp.Or(l.first, c), c, cmp.Or(l.turn, c)
	l.count++
	cs.count++
	cs.active = cmp.Or(cs.active, c) // only activeNow lets a later consumer take over (SAC-02)
}

// remove takes a consumer out of its level.
func (cs *consumerSet) remove(c *Consumer) {
	i, _ := cs.levelOf(c)
	l, prev, next := &cs.levels[i], c.links.prev, c.links.next
	if c.links = (levelLinks{}); prev == nil {
		l.first = next
	} else {
		prev.links.next = next
	}
	if next == nil {
		l.last = prev
	} else {
		next.links.prev = prev
	}
	if l.turn == c {
		l.turn = next
	}
	if l.count--; l.count == 0 {
		cs.levels = slices.Delete(cs.levels, i, i+1)
	}
	cs.count--
}

// replaceActive chooses another active consumer if the removed one was active (SAC-01).
func (cs *consumerSet) replaceActive(removed *Consumer) {
	if cs.count == 0 {
		cs.active = nil
	} else if cs.active == removed {
		cs.active = cs.first()
		cs.active.reportActivity()
	}
}

// pick returns the next consumer with room, by priority and then round-robin, or nil (CONS-08).
func (cs *consumerSet) pick(r *Rules) *Consumer {
	if r.SingleActive {
		return cs.pickActive()
	}
	for i := range cs.levels {
		l := &cs.levels[i]
		if c := l.nextWithRoom(); c != nil {
			l.turn = c.links.next
			return c
		}
		if l.turn == l.first { // all were asked in order, so a newcomer is next
			l.turn = nil
		}
	}
	return nil
}

// anyCanTake reports whether pick would find a consumer.
func (cs *consumerSet) anyCanTake(r *Rules) bool {
	if r.SingleActive {
		return cs.pickActive() != nil
	}
	for i := range cs.levels {
		if cs.levels[i].nextWithRoom() != nil {
			return true
		}
	}
	return false
}

// setTurn makes a consumer the next of its priority.
func (cs *consumerSet) setTurn(c *Consumer) {
	i, _ := cs.levelOf(c)
	cs.levels[i].turn = c
}

// pickActive returns the single active consumer if it can take the next message.
func (cs *consumerSet) pickActive() *Consumer {
	if c := cs.activeNow(); c != nil && c.takesAny() {
		return c
	}
	return nil
}

// activeNow returns the single active consumer. In a quorum queue it yields to a higher priority, and the result is nil until it has
// settled its deliveries (SAC-02). A federation link yields in any queue. The result is also nil after [Consumer.Withdraw].
func (cs *consumerSet) activeNow() *Consumer {
	if cs.withdrawn != nil {
		return nil
	}
	if cs.active.Late() && cs.active.late == cs.active.unsettled {
		cs.replaceLateActive()
	}
	if best := cs.first(); (best.queue.Quorum || cs.active.Federates) && best.Priority > cs.active.Priority && !best.Late() {
		if cs.active.unsettled > 0 {
			return nil
		}
		former := cs.active
		cs.active = best
		former.reportActivity()
		best.reportActivity()
	}
	return cs.active
}

// replaceLateActive lets another consumer take over from a single active one whose deliveries have all timed out.
func (cs *consumerSet) replaceLateActive() {
	for c := range cs.each {
		if former := cs.active; !c.Late() {
			cs.active = c
			former.reportActivity()
			c.reportActivity()
			return
		}
	}
}
