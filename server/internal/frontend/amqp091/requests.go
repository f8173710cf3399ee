package amqp091

import (
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// CloseConnection implements [broker.Sink].
func (c *conn) CloseConnection(why *refusal.Error) { c.Interrupt(replyError(why, 0)) }

// Revoke implements [broker.Revoker].
func (c *conn) Revoke(channel uint16, consumer string) bool {
	c.Cancel(channel, consumer)
	return c.features.cancelNotify
}

// CloseSession implements [broker.Sink]. The channel's number may be reused before the reader sees the request.
func (c *conn) CloseSession(s *queue.Session, why *refusal.Error) {
	c.Request(func() error {
		ch, err := c.channels[s.Number], replyError(why, 0)
		switch {
		case ch == nil || ch.Session.Session != s:
			return nil
		case err.Code.Connection():
			return err
		}
		return c.closeChannel(&channelError{ch.Number, err})
	})
}

// handleRequests closes the requested channels and checks for stalls. The reader calls it when it may have been woken.
func (c *conn) handleRequests() error {
	if err := c.Requests.Handle(); err != nil {
		return err
	}
	return c.checkStalls()
}

// progress is a channel's position in its incoming messages. It changes with each content frame.
type progress struct {
	stage     contentStage
	missing   uint64 // bytes of the body
	published uint64 // messages before this one
}

// checkStalls returns a connection error if a frame or message has made no progress since the last check.
func (c *conn) checkStalls() error {
	check, timeout := c.CheckInput(len(c.In.Unread())), c.Config.StallTimeout
	if !check.Due || c.Phase != frontend.Running {
		return nil
	}
	if check.Stalled {
		c.framingLost = true
		return amqp.Errorf(amqp.ResourceError, 0, "the rest of a frame did not arrive within %v", units.Duration(timeout))
	}
	for number, ch := range c.channels {
		last := ch.checked
		if ch.checked = (progress{ch.content.stage, ch.content.missing, ch.CountPublished()}); ch.content.stage == noContent {
			continue
		}
		c.ExpectMore()
		if ch.checked == last && !check.Waited {
			return amqp.Errorf(amqp.ResourceError, amqp.BasicPublishID, "the rest of a message on channel %d did not arrive within %v", number, units.Duration(timeout))
		}
	}
	return nil
}
