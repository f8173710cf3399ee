package amqp091

import (
	"errors"
	"net"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/wal"
)

// Paused implements [frontend.Handler]. Held notices must not wait for the reader.
func (c *conn) Paused() error {
	if c.Broken() {
		return net.ErrClosed
	}
	c.holdAgain = c.holding
	c.releaseNotices()
	return nil
}

// Resumed implements [frontend.Handler].
func (c *conn) Resumed() error {
	if c.restartClock(); c.holdAgain {
		c.holdNotices()
	}
	if c.Facts().Blocked.Load() && c.Config.Alarms.Active() != 0 && c.HungUp() {
		c.Logger().Info("client disconnected while blocked")
		return frontend.ErrEnd
	}
	if c.awaitingRoom { // closing a channel would flush again
		return nil
	}
	return c.handleRequests()
}

// restartClock is called after a wait. Nothing was read meanwhile, so no heartbeat counts as missed (CONN-18).
func (c *conn) restartClock() { c.now, c.deadline = c.Config.Broker.Now(), time.Time{} }

// Blocked implements [frontend.Handler] (CONN-21).
func (c *conn) Blocked(by alarm.Set) {
	switch {
	case !c.features.blocked || c.state != running:
	case by != 0:
		c.send(0, &amqp.ConnectionBlocked{Reason: by.String()})
	default:
		c.send(0, &amqp.ConnectionUnblocked{})
	}
}

// Woken implements [frontend.Handler]. The reader is always running, so there is nothing to do.
func (c *conn) Woken() {}

// awaitAlarms flushes the staged messages and then handles nothing more, even from the read buffer, until no alarm is
// active (CONN-20, CONN-22).
func (c *conn) awaitAlarms() error {
	err := c.flushStaged()
	if c.mustBlock = false; err != nil || c.state != running {
		return err
	}
	return c.AwaitAlarms()
}

// awaitRoom retries an append for which the log had no room.
func (c *conn) awaitRoom(retry func() error) error {
	if c.leaving {
		c.Client.Drop()
		return wal.ErrFull
	}
	c.sendReturns() // their confirms may be far off
	c.mustBlock, c.awaitingRoom = true, true
	defer func() { c.awaitingRoom = false }()
	return c.AwaitRoom(retry)
}

// throttlePartial blocks a connection with an incomplete message while memory is low: that message takes memory already.
func (c *conn) throttlePartial() error {
	if len(c.partial) == 0 || c.Config.Alarms.Active()&alarm.Memory == 0 {
		return nil
	}
	c.mustBlock = true
	return c.afterFrame(nil)
}

// keepToRate waits for the rate limits. No message is lost: a client that has hung up is read to the end at the allowed
// rate, and after a shutdown or a broken socket the rest of the buffer is handled at once. Only a full index cannot take that: the
// connection then ends as it does during an alarm, and the rest is never confirmed.
func (c *conn) keepToRate() error {
	if c.mustPay = false; c.state != running || c.leaving {
		return nil
	}
	err := c.KeepRate(c.flushStaged)
	if (errors.Is(err, frontend.ErrShutdown) || errors.Is(err, net.ErrClosed)) && !c.Client.IndexFull() {
		return nil
	}
	return err
}
