package queue

import "math"

// A message that a consumer can take at once meets no length limit and no deadline, however large its batch (LEN-05, TTL-04). Two rules
// keep that promise. Before a batch is logged, a [Room] says which of its messages a queue that rejects publishes can take. Afterwards, the
// queue hands out more than a connection's buffer would take, rather than lose a message: see pressed.

// Load is a number of messages, and the bytes of their bodies.
type Load struct {
	Messages int
	Bytes    int64
}

// One returns the load of one message.
func One(size int) Load { return Load{1, int64(size)} }

// Plus returns the sum of two loads.
func (l Load) Plus(more Load) Load { return Load{l.Messages + more.Messages, l.Bytes + more.Bytes} }

// after returns what is left when n of the messages have gone, assuming that all have the same size.
func (l Load) after(n int) Load {
	if n >= l.Messages {
		return Load{}
	}
	return Load{l.Messages - n, l.Bytes - l.Bytes/int64(l.Messages)*int64(n)}
}

// Room is what a queue and its consumers could take at one moment. It is a value, and needs no lock.
type Room struct {
	rules             *Rules
	staying, promised Load // count towards the length limits
	places            int  // how many messages the consumers without selectors can take
	selective         []selectivePlaces
	wholeGroups       bool // a consumer can take all messages of a free group
}

type selectivePlaces struct {
	selector any
	places   int
}

// Arrival is a message that asks for room.
type Arrival struct {
	Size int
	// Waits says that no consumer may have it yet: it is scheduled, or its group is held.
	Waits bool
	// Matches tests a [Consumer.Selector]. It is needed only if the room [Room.Chooses].
	Matches func(selector any) bool
}

// Room returns the queue's room.
func (ls *Limits) Room() Room {
	q := ls.q
	r := Room{rules: q.rules, promised: q.agenda.promised[q]}
	r.staying.Messages, r.staying.Bytes = ls.Length()
	if q.paused.Load() || q.seeking != NotSeeking || q.Err() != nil {
		return r
	}
	var shared map[*Session]int // the places under a channel's limit that earlier consumers have got
	for c := range q.consumers.each {
		n := c.places()
		if n == 0 || !c.Active() || q.rules.SingleActive && q.consumers.awaited() != nil {
			continue
		}
		if s := c.Session; s.limit > 0 && c.shares() && !c.NoAck {
			if shared == nil {
				shared = make(map[*Session]int)
			}
			n = min(n, s.limit-s.sharedUnacked-shared[s])
			shared[s] += n
		}
		if r.wholeGroups = r.wholeGroups || c.NoAck || c.OwnsGroups; c.Selector != nil {
			r.selective = append(r.selective, selectivePlaces{c.Selector, n})
		} else {
			r.places = min(r.places+n, manyPlaces)
		}
	}
	if !q.rules.Groups { // ready messages that wait for the log come first
		ready := Load{q.lanes.ready(), q.lanes.readyBytes()}
		r.staying = r.staying.Plus(ready.after(r.places)).Plus(Load{-ready.Messages, -ready.Bytes})
		r.places = max(r.places-ready.Messages, 0)
	}
	return r
}

// manyPlaces is the places of a consumer without a limit.
const manyPlaces = math.MaxInt32 / 2

// places returns how many messages the consumer's own limits let it take at once.
func (c *Consumer) places() int {
	if !c.hasCredit() || !c.Session.outlet.Room() && !c.Session.outlet.KeepsUp() {
		return 0
	}
	n := c.windDownPlaces()
	if c.Limit > 0 && !c.NoAck {
		n = min(n, c.Limit-c.unsettled)
	}
	if c.credit != nil {
		n = int(min(int64(n), c.credit.Messages))
	}
	return n
}

// Chooses reports whether it depends on a message's content whether a consumer takes it.
func (r *Room) Chooses() bool { return len(r.selective) > 0 || r.rules.Groups && r.places > 0 }

// GroupHeader returns the header that names a message's group, or "" if the queue has no groups.
func (r *Room) GroupHeader() string {
	if r.rules.Groups {
		return r.rules.KeyHeader
	}
	return ""
}

// TakesWholeGroups reports whether the first message of a group leaves the group free for the next.
func (r *Room) TakesWholeGroups() bool { return r.wholeGroups }

// Fits reports whether a consumer takes a message, or the limits allow it beside further messages that the room does not know.
func (r *Room) Fits(a Arrival, beside Load) bool {
	return r.taker(a) != nil || r.allows(beside.Plus(One(a.Size)))
}

// Add counts a message, and reports whether it fitted.
func (r *Room) Add(a Arrival) (fitted bool) {
	if places := r.taker(a); places != nil {
		*places--
		return true
	}
	r.staying = r.staying.Plus(One(a.Size))
	return r.allows(Load{})
}

func (r *Room) allows(more Load) bool {
	all := r.staying.Plus(r.promised).Plus(more)
	return r.rules.Allows(all.Messages, all.Bytes)
}

// taker returns the places of which a message would get one, or nil.
func (r *Room) taker(a Arrival) *int {
	if a.Waits {
		return nil
	}
	for i := range r.selective {
		if s := &r.selective[i]; s.places > 0 && a.Matches(s.selector) {
			return &s.places
		}
	}
	if r.places > 0 {
		return &r.places
	}
	return nil
}

// FitsLater reports whether the consumers and the limits have room for the promised messages and some more, as if all were committed now.
// The promised ones cannot be read here, so selectors and groups take none.
func (r *Room) FitsLater(more Load) bool {
	left := r.promised.Plus(more)
	if !r.rules.Groups {
		left = left.after(r.places)
	}
	all := r.staying.Plus(left)
	return left.Messages == 0 || r.rules.Allows(all.Messages, all.Bytes)
}

// pressed reports whether the queue may lose a new message, or hold more than its limits allow, unless a consumer takes one now. A full
// outlet is then no reason to skip a consumer that keeps up: the outlet's bound is the broker's, not the consumer's.
func (ls *Limits) pressed() bool {
	if ls.arrived == 0 {
		return false
	}
	at, expires := ls.q.lanes.nextDeadline()
	return expires && at <= ls.q.agenda.dispatched+graceTime || ls.exceeded()
}

// noteArrival counts a new message that has a deadline or is under a limit.
func (ls *Limits) noteArrival() { ls.arrived++ }

// noteDelivery counts a delivery, and reports whether a new message was waiting for one.
func (ls *Limits) noteDelivery() bool {
	if ls.arrived == 0 {
		return false
	}
	ls.arrived--
	return true
}

// noteAllOffered is called when the consumers have been offered all new messages.
func (ls *Limits) noteAllOffered() { ls.arrived = 0 }

// Deliver gives a message to a consumer, and reports whether one could take it.
func (r *Room) Deliver(a Arrival) bool {
	places := r.taker(a)
	if places != nil {
		*places--
	}
	return places != nil
}

// Grow changes the load that counts towards the length limits. It may be negative.
func (r *Room) Grow(by Load) { r.staying = r.staying.Plus(by) }

// Overflows reports whether the queue would drop a message.
func (r *Room) Overflows() bool {
	return !r.rules.Rejects && !r.rules.Allows(r.staying.Messages, r.staying.Bytes)
}
