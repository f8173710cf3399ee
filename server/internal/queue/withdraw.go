package queue

import "slices"

// Withdraw is Cancel for a consumer whose deliveries are about to return, through TakeBack, a timeout or the close of its channel. The next
// single active consumer gets nothing until then, so that later messages do not overtake them.
func (c *Consumer) Withdraw() {
	if q := c.queue; q != nil && q.rules.SingleActive && c.Reading == nil && c.unsettled > 0 && q.consumers.awaited() == nil {
		q.consumers.await(c)
		c.Session.awaitedBy = append(c.Session.awaitedBy, q)
	}
	c.Cancel()
}

// endWithdrawal resumes the queue that waits for the deliveries of c, or all that wait for the session if c is nil.
func (s *Session) endWithdrawal(c *Consumer) {
	s.awaitedBy = slices.DeleteFunc(s.awaitedBy, func(q *Queue) bool {
		if c != nil && q.consumers.awaited() != c {
			return false
		}
		q.consumers.await(nil)
		q.wake()
		return true
	})
}
