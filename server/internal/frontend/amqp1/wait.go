package amqp1

import (
	wire "github.com/millrace-mq/millrace/internal/amqp1"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Resumed implements [frontend.Handler].
func (c *conn) Resumed() error {
	c.now = c.Config.Now()
	c.extendDeadline() // nothing was read meanwhile, so that time does not count as the client's silence
	return c.CheckBlockedClient()
}

// extendDeadline gives the client the idle time-out to send its next byte.
func (c *conn) extendDeadline() {
	if c.state == running && c.cfg.Heartbeat >= 0 {
		c.AllowSilence(c.cfg.Heartbeat)
	}
}

// checkStalls ends what has made no progress since the last check: the connection for a frame, and the link for a message.
func (c *conn) checkStalls() error {
	check, timeout := c.CheckInput(len(c.In.Unread())), c.Config.StallTimeout
	if !check.Due || c.state != running {
		return nil
	}
	if check.Stalled {
		if err := c.fail(wire.Errorf(wire.ResourceLimitExceeded, "the rest of a frame did not arrive within %v", timeout)); err != nil {
			return err
		}
		return frontend.ErrEnd
	}
	for _, s := range c.mu.sessions {
		for _, l := range s.links {
			p := l.publisher
			if p == nil || p.partial == nil {
				continue
			}
			stalled := p.checked && !check.Waited && !c.Facts().Blocked.Load()
			if p.checked = true; !stalled {
				continue
			}
			if err := l.fail(wire.Errorf(wire.ResourceLimitExceeded, "the rest of a message did not arrive within %v", timeout)); err != nil {
				return err
			}
		}
	}
	return nil
}
