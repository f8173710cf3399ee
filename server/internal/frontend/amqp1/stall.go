package amqp1

import (
	"github.com/millrace-mq/millrace/internal/units"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// HandleWakeup implements [frontend.Protocol]. A stalled frame closes the connection, and a stalled message detaches its link.
func (c *conn) HandleWakeup() error {
	check, timeout := c.CheckInput(len(c.In.Unread())), c.Config.StallTimeout
	if !check.Due || c.Phase != frontend.Running {
		return nil
	}
	if check.Stalled {
		if err := c.Fail(wire.Errorf(wire.ResourceLimitExceeded, "the rest of a frame did not arrive within %v", units.Duration(timeout))); err != nil {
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
			if err := l.fail(wire.Errorf(wire.ResourceLimitExceeded, "the rest of a message did not arrive within %v", units.Duration(timeout))); err != nil {
				return err
			}
		}
	}
	return nil
}
