package model

import "slices"

// noteProgress is called for each message that the channel settles, before it leaves Held.
func (c *Channel) noteProgress(seq Seq, v Verdict) {
	if v == Ack || v == Reject {
		c.finished, c.prefetched = true, nil
	} else if v != untouched {
		c.prefetched = slices.Clone(c.Held[slices.Index(c.Held, seq)+1:])
	}
}

// returnHeld returns the messages of a channel that ends. Of a consumer's messages, only the oldest can fail (QQ-04).
func (c *Channel) returnHeld(lost bool) {
	q := c.Queue
	if len(c.Held) == 0 || c.Prefetch == 0 && !c.Subscribes {
		c.Settle(c.Held, Fail)
		return
	}
	q.lostConsumer = q.lostConsumer || lost
	switch oldest := c.Held[0]; {
	case slices.Contains(c.prefetched, oldest):
	case lost || !c.finished || slices.Contains(q.excused, oldest):
		c.Settle(c.Held[:1], Fail)
	default:
		q.excused = append(q.excused, oldest)
	}
	c.Settle(c.Held, untouched)
}
