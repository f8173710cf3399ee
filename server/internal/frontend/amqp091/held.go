package amqp091

import "github.com/millrace-mq/millrace/server/amqp"

// A client may start a message or publish in a transaction on every channel, and never finish. The bytes it has
// actually sent stay in memory, so they are counted here and limited per connection.

// hold updates the count of bytes that the channel holds. It returns an error if the connection is over its limit.
func (c *conn) hold(ch *channel) error {
	now, memory := 0, 0
	if c.channels[ch.Number] == ch && !ch.closing {
		now = ch.content.size() + ch.Uncommitted() + len(ch.returns)
		memory = ch.content.memory() + ch.Uncommitted()*5/4 + cap(ch.returns) // a growing slice has a quarter to spare
	}
	c.held += now - ch.held
	c.heldMemory += memory - ch.heldMemory
	ch.held, ch.heldMemory = now, memory
	if c.held <= c.cfg.MaxHeld || now == 0 {
		return nil
	}
	return amqp.Errorf(amqp.ResourceError, amqp.BasicPublishID,
		"incomplete messages and uncommitted transactions use %d bytes; the limit per connection is %d",
		c.held, c.cfg.MaxHeld)
}

// releaseHeld resets the count of a channel that no longer holds anything.
func (c *conn) releaseHeld(ch *channel) {
	c.held -= ch.held
	c.heldMemory -= ch.heldMemory
	ch.held, ch.heldMemory = 0, 0
}
