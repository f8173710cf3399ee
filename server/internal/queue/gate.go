package queue

// Gate holds back a consumer's deliveries while the broker checks that its user may still receive them. Most consumers have none.
type Gate interface {
	// Open reports whether deliveries may be made at now, in ms. It is called with the state lock held and must not block. After it has
	// returned false, the broker either calls [Session.Resume] or cancels the consumer.
	Open(now int64) bool
}

// admitted reports whether the consumer's gate is open.
func (c *Consumer) admitted(now int64) bool { return c.Gate == nil || c.Gate.Open(now) }

// TakeBack requeues the unsettled deliveries of a cancelled consumer without counting a failure. The channel may still settle them, with no
// effect. It examines up to limit deliveries after the given tag, and returns the last one's tag and whether there are more.
func (c *Consumer) TakeBack(after Tag, limit int) (last Tag, more bool) {
	s := c.Session
	last, more = s.unacked.after(after, limit, func(u *unsettled) {
		if u.consumer == c && !u.returned {
			u.returned = true
			u.queue.requeue(u, Interrupted, s.refOf(u.queue, c), &unlogged)
		}
	})
	if !more {
		s.endWithdrawal(c)
	}
	return last, more
}

// admit returns c if it may be given an entry that has left its lane. Otherwise the entry is set aside if unwanted is true, or else waits
// in its lane.
func (q *Queue) admit(c *Consumer, e entry, now int64) (to *Consumer, unwanted bool) {
	if q.declines.excludes(c, e.lsn) { // then all consumers have declined it: see redirect
		q.declines.setAside(e)
		return nil, true
	}
	if c.admitted(now) {
		return c, false
	}
	// The queue waits for the gate, and no message expires meanwhile. Skipping the consumer would starve one whose check is out of date
	// whenever a message arrives.
	q.gated = true
	q.consumers.setTurn(c)
	q.makeReady(e, false)
	return nil, false
}
