package model

import "slices"

// Acquire gives the channel a ready message, wherever it stands in the queue.
func (c *Channel) Acquire(seq Seq) {
	c.Held = append(c.Held, seq)
	c.Queue.hold(seq)
}

// Release puts a message back as it was before the channel got it. It is neither marked as redelivered nor counted.
func (c *Channel) Release(before Entry) {
	c.Held = slices.DeleteFunc(c.Held, func(held Seq) bool { return held == before.Seq })
	e := c.Queue.entry(before.Seq)
	e.held, e.Delivered = false, before.Delivered
}
