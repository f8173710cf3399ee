package amqp091

import (
	"errors"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// hangUpTimeout is how long a client may take to close the socket after we send close-ok (ERR-08).
const hangUpTimeout = 30 * time.Second

// inFlightGrace is how long after our connection.close the client's data may still be in flight. A client that sends for
// longer is not reading, and would assume that the data we discard was received.
const inFlightGrace = time.Second

// ignoresClose reports whether the client has failed to read our connection.close in time, or is ignoring it.
func (c *conn) ignoresClose() bool { return time.Since(c.closedAt) > inFlightGrace }

// publishesWithoutConfirms reports whether the client publishes without confirms. Such a client learns of lost messages only
// from a failed write, so we must stop reading the socket once its messages would be discarded.
func (c *conn) publishesWithoutConfirms() bool {
	for _, ch := range c.channels {
		if ch.content.used && !ch.confirms && !ch.Transactional() {
			return true
		}
	}
	return false
}

// closeForShutdown notifies the client of the shutdown (chapter 4.5) and waits for its reply. Input that has already arrived
// still takes effect. why is the error that stopped the reader.
func (c *conn) closeForShutdown(why error) error {
	c.Leave()
	c.BeginClose()
	if c.state == running {
		c.SetReadDeadline(time.Now().Add(time.Millisecond))
		if c.In.Fill(&c.Conn) == nil {
			_ = c.handleInput() // an error that is reported to the client changes the state
			c.releaseNotices()
		}
	}
	switch c.state {
	case ended:
		return why
	case closing:
		if errors.Is(why, frontend.ErrEnd) {
			return why
		}
		c.SetReadDeadline(time.Now().Add(frontend.LingerTimeout))
	default:
		if err := c.closeConnection(shutdown); err != nil {
			return err
		}
	}
	return c.read()
}

// shutdown is the error sent to clients when the broker stops.
var shutdown = amqp.Errorf(amqp.ConnectionForced, 0, "broker forced connection closure with reason 'shutdown'")
