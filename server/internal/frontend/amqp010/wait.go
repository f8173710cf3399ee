package amqp010

import (
	"errors"
	"fmt"

	wire "github.com/millrace-mq/millrace/internal/amqp010"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/wal"
)

// Resumed implements [frontend.Handler].
func (c *conn) Resumed() error {
	c.now = c.Config.Now()
	c.extendDeadline() // nothing was read meanwhile, so no heartbeat counts as missed
	return c.CheckBlockedClient()
}

// Blocked implements [frontend.Handler]. The protocol has no way to tell the client.
func (c *conn) Blocked(alarm.Set) {}

// extendDeadline gives the client two heartbeat intervals to send its next byte, or unlimited time without heartbeats.
func (c *conn) extendDeadline() {
	if c.state == running && c.heartbeat > 0 {
		c.AllowSilence(2 * c.heartbeat)
	}
}

// awaitRoom retries an append for which the log had no room. The connection then stays blocked until the alarms have ended.
func (c *conn) awaitRoom(retry func() error) error {
	c.mustBlock = true
	return c.AwaitRoom(retry)
}

// retryIfFull calls write until the log has room for it.
func (c *conn) retryIfFull(write func() error) error {
	if err := write(); !errors.Is(err, wal.ErrFull) {
		return err
	}
	return c.awaitRoom(write)
}

// checkStalls closes the connection if a frame or a command has made no progress since the last check.
func (c *conn) checkStalls() error {
	check := c.CheckInput(len(c.In.Unread()))
	if !check.Due || c.state != running {
		return nil
	}
	incomplete := c.assembler.Pending() > 0
	if check.Stalled || incomplete && c.checked && !check.Waited {
		text := fmt.Sprintf("the rest of a command did not arrive within %v", c.Config.StallTimeout)
		return &closeError{code: wire.CloseForced, text: text, final: true}
	}
	c.checked = incomplete
	return nil
}
