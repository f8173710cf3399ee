package amqp091

import (
	"errors"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// hangUpTimeout is how long a client may take to close the socket once its connection.close is answered (ERR-08).
const hangUpTimeout = 30 * time.Second

// underWay is for how long after our connection.close what a client sends may have been on its way. Who goes on after that
// does not read, and would take what is thrown away here for sent.
const underWay = time.Second

// goesOn reports whether the client cannot have read our connection.close, or does not mind it.
func (c *conn) goesOn() bool { return time.Since(c.closedAt) > underWay }

// publishesBlindly reports whether the client publishes without confirms: it learns that messages are lost from a write
// that fails, so no more of them may be taken from the socket once they count no more.
func (c *conn) publishesBlindly() bool {
	for _, ch := range c.channels {
		if len(ch.content.method.Keys) > 0 && !ch.confirms && !ch.Transactional() {
			return true
		}
	}
	return false
}

// sayStopped tells the client that the server shuts down (chapter 4.5), and waits for its answer. What has arrived before
// still counts. why says why the connection was about to end.
func (c *conn) sayStopped(why error) error {
	c.leaving = true
	c.BeginClose()
	if c.state == running {
		c.SetReadDeadline(time.Now().Add(time.Millisecond))
		if c.in.Fill(&c.Conn) == nil {
			_ = c.handleInput() // a fault that the client is told of changes the state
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

// shutdown is what clients are told when the broker stops.
var shutdown = amqp.Errorf(amqp.ConnectionForced, 0, "broker forced connection closure with reason 'shutdown'")
