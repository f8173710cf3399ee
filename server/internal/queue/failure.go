package queue

// This file decides, for all protocols, when a delivery has failed and so counts towards the delivery limit (QQ-04). Front ends only say
// what happened.
//
// A delivery has failed if its client says so, or stops while it works on it. The broker cannot see which message that is, and takes it to
// be the consumer's oldest. The others are prefetch, and must not die with a poison message that is ahead of them.

// progress records a consumer's settlements, from which the queue infers which of its deliveries are only prefetched.
type progress struct {
	// The deliveries in (stoppedAt, prefetchedTo] follow a requeued one, and the consumer has finished none since.
	stoppedAt, prefetchedTo Tag
	finished                bool // it has acked or rejected a delivery
	oldestAtCancel          Tag  // see CancelByClient
}

// CancelByClient is Cancel at the client's request. Libraries for AMQP 0-9-1 then reject the prefetch, which the application has never seen.
func (c *Consumer) CancelByClient() {
	const maxSearched = 16 << 10
	if c.queue != nil && c.queue.rules.CountsReturns && c.unsettled > 0 && c.Session.Protocol == AMQP091 {
		c.Session.unacked.after(0, maxSearched, func(u *unsettled) {
			if u.consumer == c && c.progress.oldestAtCancel == 0 {
				c.progress.oldestAtCancel = u.tag
			}
		})
	}
	c.Cancel()
}

// afterCancel treats a failure that a cancelled consumer reports like the close of its channel: only the oldest delivery can fail.
func (u *unsettled) afterCancel(o Outcome) Outcome {
	switch c := u.consumer; {
	case c == nil || c.progress.oldestAtCancel == 0 || !u.fails(o):
		return o
	case u.tag == c.progress.oldestAtCancel:
		return Closed
	}
	return Untouched
}

// fails reports whether a return counts towards the delivery limit. o is a result of classify.
func (u *unsettled) fails(o Outcome) bool {
	if c := u.consumer; o == Returned && u.queue.rules.EveryReturnFails {
		return c == nil || !c.NeverFails && c.Session.Protocol != AMQP10 // AMQP 1.0 clients release their prefetch
	}
	return o == Failed && u.mayFail()
}

// mayFail reports whether delivery limits and retries apply to the delivery.
func (u *unsettled) mayFail() bool { return u.consumer == nil || !u.consumer.NeverFails }

// classify turns Closed, Abandoned and timedOut into Failed, Returned or Untouched, and notes the consumer's progress. It must see the
// deliveries of a consumer that stops in order, the oldest first.
func (s *Session) classify(u *unsettled, o Outcome) Outcome {
	switch c := u.consumer; {
	case o == Closed || o == Abandoned || o == timedOut:
		if o != Closed && !u.returned {
			u.queue.doubts.extendTo(u.entry.lsn)
		}
		switch {
		case !s.wasWorkingOn(u, o):
			return Untouched
		case o == timedOut: // as in RabbitMQ 4.3, a slow consumer says nothing about its message
			return Returned
		}
		return Failed
	case c == nil:
	case o == Acked || o == Rejected:
		c.progress.stoppedAt, c.progress.prefetchedTo, c.progress.finished = 0, 0, true
	case o == Returned || o == Failed:
		c.progress.stoppedAt, c.progress.prefetchedTo = u.tag, s.last
	}
	return o
}

// wasWorkingOn reports whether a client is taken to have worked on a delivery when it stopped.
func (s *Session) wasWorkingOn(u *unsettled, how Outcome) bool {
	c := u.consumer
	if c == nil { // a get has no prefetch
		return true
	}
	p := &c.progress
	prefetched := p.stoppedAt < u.tag && u.tag <= p.prefetchedTo
	p.stoppedAt, p.prefetchedTo = u.tag, s.last
	switch {
	case prefetched || u.returned || c.late > 0 || how == Closed && c.ReportsFailures:
		return false
	case how == Abandoned || !p.finished:
		return true
	}
	return !u.queue.doubts.excuse(u.entry.lsn) // the consumer may have stopped between two messages
}
