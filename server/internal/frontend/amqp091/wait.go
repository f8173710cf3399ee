package amqp091

import (
	"net"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/frontend"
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
	if c.holdAgain {
		c.holdNotices()
	}
	if err := c.AMQPConn.Resumed(); err != nil {
		return err
	}
	if c.awaitingRoom { // closing a channel would flush again
		return nil
	}
	return c.handleRequests()
}

// Blocked implements [frontend.Handler] (CONN-21).
func (c *conn) Blocked(by alarm.Set) {
	switch {
	case !c.features.blocked || c.Phase != frontend.Running:
	case by != 0:
		c.send(0, &amqp.ConnectionBlocked{Reason: by.String()})
	default:
		c.send(0, &amqp.ConnectionUnblocked{})
	}
}

// awaitAlarms flushes the staged messages and then handles nothing more, even from the read buffer, until no alarm is
// active (CONN-20, CONN-22).
func (c *conn) awaitAlarms() error {
	err := c.flushStaged()
	if c.MustBlock = false; err != nil || c.Phase != frontend.Running {
		return err
	}
	return c.AwaitAlarms()
}

// awaitRoom retries an append for which the log had no room.
func (c *conn) awaitRoom(retry func() error) error {
	c.sendReturns() // their confirms may be far off
	c.MustBlock, c.awaitingRoom = true, true
	defer func() { c.awaitingRoom = false }()
	return c.AwaitRoom(retry)
}

// throttlePartial blocks a connection with an incomplete message while memory is low: that message takes memory already.
func (c *conn) throttlePartial() error {
	if len(c.partial) == 0 || c.Config.Alarms.Active()&alarm.Memory == 0 {
		return nil
	}
	c.MustBlock = true
	return c.afterFrame(nil)
}

// keepToRate waits for the rate limits.
func (c *conn) keepToRate() error {
	if c.MustPay = false; c.Phase != frontend.Running {
		return nil
	}
	return c.KeepRateToEnd(c.flushStaged)
}
