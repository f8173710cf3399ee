package amqp1

import (
	"errors"
	"net"
	"time"

	wire "github.com/millrace-mq/millrace/internal/amqp1"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/wal"
)

// Paused implements [frontend.Handler].
func (c *conn) Paused() error {
	if c.Broken() {
		return net.ErrClosed
	}
	if c.Client != nil {
		c.Client.Handled()
	}
	return nil
}

// Resumed implements [frontend.Handler].
func (c *conn) Resumed() error {
	if c.restartClock(); c.Facts().Blocked.Load() && c.Config.Alarms.Active() != 0 && c.HungUp() {
		c.Logger().Info("client disconnected while blocked")
		return frontend.ErrEnd
	}
	return nil
}

// Woken implements [frontend.Handler]. The reader is always running, so there is nothing to do.
func (c *conn) Woken() {}

// restartClock is called after a wait. Nothing was read meanwhile, so that time does not count as the client's silence.
func (c *conn) restartClock() { c.now, c.deadline = c.Config.Broker.Now(), time.Time{} }

// extendDeadline gives the client the idle time-out to send its next byte, and up to an eighth more: setting a deadline costs about as
// much as reading a small message.
func (c *conn) extendDeadline() {
	if c.state != running || c.cfg.Heartbeat < 0 {
		return
	}
	if earliest := time.Now().Add(c.cfg.Heartbeat); c.deadline.Before(earliest) {
		c.deadline = earliest.Add(c.cfg.Heartbeat / 8)
		c.SetReadDeadline(c.deadline)
	}
}

// awaitRoom retries an append for which the log had no room.
func (c *conn) awaitRoom(retry func() error) error {
	if c.leaving {
		c.Client.Drop()
		return wal.ErrFull
	}
	return c.AwaitRoom(retry)
}

// keepToRate waits for the rate limits. After a shutdown or a broken socket the rest of the buffer is handled at once, unless the index is full.
func (c *conn) keepToRate() error {
	c.mustPay = false
	err := c.KeepRate(c.flush)
	if (errors.Is(err, frontend.ErrShutdown) || errors.Is(err, net.ErrClosed)) && !c.Client.IndexFull() {
		return nil
	}
	return err
}

// checkStalls ends what has made no progress since the last check: the connection for a frame, and the link for a message.
func (c *conn) checkStalls() error {
	check, timeout := c.CheckInput(len(c.in.Unread())), c.Config.StallTimeout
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
