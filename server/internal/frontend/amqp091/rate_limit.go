package amqp091

import "time"

// limitLook is how often a connection that stands still looks whether its limits are others now.
const limitLook = 250 * time.Millisecond

// keepToRate has the connection stand still while its user or its virtual host has published more than a limit allows. What it
// has published takes effect first. Nothing more is handled or read meanwhile, so the client waits in TCP, as for any slow
// broker. The writer goes on with confirms, deliveries and heartbeats; the client is not told, and not watched.
//
// Nothing is lost: a client that has hung up is still heard to the end, at its pace. Only when the socket is broken or the
// server shuts down, what has been read is handled at once.
func (c *conn) keepToRate() error {
	c.owes = false
	wait := c.client.Pay()
	if wait == 0 || c.leaving {
		return nil
	}
	if err := c.flushInTurn(); err != nil {
		return err
	}
	if c.quiet {
		c.releaseNotices()
		defer c.holdNotices()
	}
	for until := time.Now().Add(wait); c.state == running && !c.stopping.Load() && c.client.StillHeld(); {
		left := min(time.Until(until), limitLook)
		if left <= 0 {
			break
		}
		c.noteHold(left)
		if !c.standFor(left) {
			break
		}
		c.stall.stood = true
		if err := c.openMail(nil); err != nil {
			return err
		}
	}
	c.now, c.stall.stood = c.broker.Now(), true
	c.deadline = time.Time{} // nobody has read: the next look at it sets another
	return nil
}

// noteHold tells operators which limit holds the connection back: in the log once, for it may be at every message.
func (c *conn) noteHold(wait time.Duration) {
	now := c.broker.Now()
	c.client.HeldBack(now + wait.Milliseconds())
	if by := c.client.HeldBackBy(now); by != c.heldBy {
		c.heldBy = by
		c.logger.Info("connection publishes more than a limit allows; it is slowed down", "limit", by)
	}
}

// standFor waits, but not when somebody wants something of the reader, and reports whether there is still a socket.
func (c *conn) standFor(wait time.Duration) bool {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-c.broken:
		return false
	case <-timer.C:
	case <-c.halt:
	case <-c.out.drained: // perhaps for mail
	}
	return true
}
