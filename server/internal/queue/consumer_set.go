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

// consumerLevel has the consumers of one priority, which are served round-robin.
type consumerLevel struct {
	priority  int
	consumers []*Consumer
	turn      int // index of the next consumer to ask
}

func (cs *consumerSet) len() int { return cs.count }

func (cs *consumerSet) singleActive() *Consumer { return cs.active }

// await stops deliveries to the active consumer on behalf of a withdrawn one. nil resumes them.
func (cs *consumerSet) await(withdrawn *Consumer) { cs.withdrawn = withdrawn }

func (cs *consumerSet) awaited() *Consumer { return cs.withdrawn }

// first returns the oldest consumer of the highest priority. The set must not be empty.
func (cs *consumerSet) first() *Consumer { return cs.levels[0].consumers[0] }

// each yields the consumers, highest priority first.
func (cs *consumerSet) each(yield func(*Consumer) bool) {
	for i := range cs.levels {
		for _, c := range cs.levels[i].consumers {
			if !yield(c) {
				return
			}
		}
	}
}

func (cs *consumerSet) add(c *Consumer) {
	i, found := slices.BinarySearchFunc(cs.levels, c.Priority, func(l consumerLevel, p int) int { return cmp.Compare(p, l.priority) })
	if !found {
		cs.levels = slices.Insert(cs.levels, i, consumerLevel{priority: c.Priority})
	}
	cs.levels[i].consumers = append(cs.levels[i].consumers, c)
	cs.count++
	cs.active = cmp.Or(cs.active, c) // only activeNow lets a later consumer take over (SAC-02)
}

// remove takes a consumer out of its level.
func (cs *consumerSet) remove(c *Consumer) {
	i := slices.IndexFunc(cs.levels, func(l consumerLevel) bool { return l.priority == c.Priority })
	l := &cs.levels[i]
	at := slices.Index(l.consumers, c)
	l.consumers = slices.Delete(l.consumers, at, at+1)
	if l.turn > at {
		l.turn--
	}
	if len(l.consumers) == 0 {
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
		for range l.consumers {
			if l.turn >= len(l.consumers) {
				l.turn = 0
			}
			c := l.consumers[l.turn]
			l.turn++
			if c.takesAny() {
				return c
			}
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
		l := &cs.levels[i]
		for n := range l.consumers {
			if l.consumers[(l.turn+n)%len(l.consumers)].takesAny() {
				return true
			}
		}
	}
	return false
}

// setTurn makes a consumer the next of its priority.
func (cs *consumerSet) setTurn(c *Consumer) {
	for i := range cs.levels {
		if at := slices.Index(cs.levels[i].consumers, c); at >= 0 {
			cs.levels[i].turn = at
		}
	}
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
