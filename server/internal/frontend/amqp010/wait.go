package amqp010

import (
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/units"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/wal"
)

// Blocked implements [frontend.Handler]. The protocol has no way to tell the client.
func (c *conn) Blocked(alarm.Set) {}

// awaitRoom retries an append for which the log had no room. The connection then stays blocked until the alarms have ended.
func (c *conn) awaitRoom(retry func() error) error {
	c.MustBlock = true
	return c.AwaitRoom(retry)
}

// retryIfFull calls write until the log has room for it.
func (c *conn) retryIfFull(write func() error) error {
	if err := write(); !errors.Is(err, wal.ErrFull) {
		return err
	}
	return c.awaitRoom(write)
}

// HandleWakeup implements [frontend.Protocol]. It closes the connection if a frame or a command has made no progress since the last check.
func (c *conn) HandleWakeup() error {
	check := c.CheckInput(len(c.In.Unread()))
	if !check.Due || c.Phase != frontend.Running {
		return nil
	}
	incomplete := c.assembler.Pending() > 0
	if check.Stalled || incomplete && c.checked && !check.Waited {
		text := fmt.Sprintf("the rest of a command did not arrive within %v", units.Duration(c.Config.StallTimeout))
		return &closeError{code: wire.CloseForced, text: text, final: true}
	}
	c.checked = incomplete
	return nil
}
