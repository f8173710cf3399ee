package queue

import (
	"sync/atomic"

	"github.com/millrace-mq/millrace/index"
)

// Usage is the part of a queue that knows who has exclusive use of it, and when it expires for lack of use (TTL-06). Guarded by the state
// lock, except where noted.
type Usage struct {
	q         *Queue
	holder    atomic.Pointer[Holder]
	exclusive *Consumer // nil without an exclusive consumer
	last      int64     // time of the last use, in ms
	justEnded bool      // the last consumer has left since the last dispatch
}

// Usage returns the queue's exclusive users and its idle time. It needs no lock.
func (q *Queue) Usage() *Usage { return &q.usage }

// Holder is a session that has temporary exclusive use of queues. Unlike [Declaration.Exclusive], that is not part of a declaration: it is
// not logged, and the queue may outlive it. A held queue is in use, so it neither expires nor is auto-deleted.
type Holder struct {
	// Owner is the session's connection.
	Owner Owner
}

// Hold gives the queue to a holder, and reports whether the holder has it. It fails if the queue has consumers or another owner.
func (u *Usage) Hold(h *Holder) bool {
	if u.Unused() && !u.Excludes(h.Owner) {
		u.holder.Store(h)
		u.q.agenda.setTimer(u.q)
	}
	return u.Holder() == h
}

// EndHold ends a hold. The queue's expiry counts from now, in ms.
func (u *Usage) EndHold(now int64) {
	u.holder.Store(nil)
	u.Touch(now)
}

// Holder returns the queue's holder, or nil. It needs no lock.
func (u *Usage) Holder() *Holder { return u.holder.Load() }

// ExclusiveTo returns the connection that has exclusive use of the queue, or nil. It needs no lock.
func (u *Usage) ExclusiveTo() Owner {
	if h := u.Holder(); h != nil {
		return h.Owner
	}
	return u.q.Owner
}

// Excludes reports whether a connection other than o has exclusive use of the queue. It needs no lock.
func (u *Usage) Excludes(o Owner) bool {
	h := u.Holder()
	return u.q.Exclusive && u.q.Owner != o || h != nil && h.Owner != o
}

// ConsumedOnlyBy reports whether the queue has an exclusive consumer on a connection.
func (u *Usage) ConsumedOnlyBy(o Outlet) bool {
	return u.exclusive != nil && u.exclusive.Session.outlet == o
}

// exclusiveConsumer returns the exclusive consumer, or nil.
func (u *Usage) exclusiveConsumer() *Consumer { return u.exclusive }

func (u *Usage) setExclusiveConsumer(c *Consumer) { u.exclusive = c }

// Unused reports whether the queue has neither consumers nor a holder.
func (u *Usage) Unused() bool { return u.q.consumers.len() == 0 && u.Holder() == nil }

// Touch restarts the x-expires period, as a redeclaration or a basic.get does.
func (u *Usage) Touch(now int64) {
	if u.q.rules.Expires > 0 {
		u.last = now
		u.q.agenda.setTimer(u.q)
	}
}

// lastUse returns the time of the last use, in ms.
func (u *Usage) lastUse() int64 { return u.last }

// advanceTo moves the last use forward to a time. The caller sets the timer.
func (u *Usage) advanceTo(now int64) { u.last = max(u.last, now) }

// lastConsumerLeft makes the x-expires period start at the next dispatch, because a cancel does not know the time.
func (u *Usage) lastConsumerLeft() { u.justEnded = true }

// dispatched is called at each dispatch of the queue.
func (u *Usage) dispatched(now int64) {
	if u.justEnded {
		u.last, u.justEnded = now, false
	}
}

// expiresAt returns when the x-expires period ends, in ms, or 0 if it is not running. It pauses while the queue has messages that no
// consumer could have taken yet. The rules must have x-expires.
func (u *Usage) expiresAt() int64 {
	if !u.Unused() {
		return 0
	}
	if waiting, _ := u.q.waits.count(index.StatesWaiting); waiting != 0 {
		return 0
	}
	return u.last + u.q.rules.Expires
}

// expire lists the queue for [Agenda.TakeExpired] if its x-expires period has ended. The rules must have x-expires.
func (u *Usage) expire(now int64) {
	if at := u.expiresAt(); at != 0 && at <= now && !u.q.deleted {
		u.q.agenda.expired = append(u.q.agenda.expired, u.q)
		u.last = now // if it is not deleted, it expires again after another period
	}
}
