package amqp091

import (
	"sync"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
)

// closeRequests holds the channels that other goroutines want closed. Only the reader can close one, because it owns
// them. The broker asks once for each channel, which bounds the list.
type closeRequests struct {
	sync.Mutex
	list []closeRequest
}

// closeRequest names a channel by its session: the number may be reused before the reader sees the request.
type closeRequest struct {
	session *queue.Session
	err     *amqp.Error
}

// CloseConnection implements [broker.Sink].
func (c *conn) CloseConnection(why *refusal.Error) { c.Interrupt(replyError(why, 0)) }

// Revoke implements [broker.Revoker].
func (c *conn) Revoke(channel uint16, consumer string) bool {
	c.Cancel(channel, consumer)
	return c.features.cancelNotify
}

// CloseSession implements [broker.Sink].
func (c *conn) CloseSession(s *queue.Session, why *refusal.Error) {
	c.requests.Lock()
	c.requests.list = append(c.requests.list, closeRequest{s, replyError(why, 0)})
	c.requests.Unlock()
	c.Wake()
}

// handleRequests closes the requested channels and checks for stalls. The reader calls it when it may have been woken.
func (c *conn) handleRequests() error {
	c.requests.Lock()
	requests := c.requests.list
	c.requests.list = nil
	c.requests.Unlock()
	for _, r := range requests {
		if ch := c.channels[r.session.Number]; ch != nil && ch.Session.Session == r.session {
			if r.err.Code.Connection() {
				return r.err
			}
			if err := c.closeChannel(&channelError{ch.Number, r.err}); err != nil {
				return err
			}
		}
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
	check, timeout := c.CheckInput(len(c.in.Unread())), c.Config.StallTimeout
	if !check.Due || c.state != running {
		return nil
	}
	if check.Stalled {
		c.framingLost = true
		return amqp.Errorf(amqp.ResourceError, 0, "the rest of a frame did not arrive within %v", timeout)
	}
	for number, ch := range c.channels {
		last := ch.checked
		if ch.checked = (progress{ch.content.stage, ch.content.missing, ch.CountPublished()}); ch.content.stage == noContent {
			continue
		}
		if c.ExpectMore(); ch.checked == last && !check.Waited {
			return amqp.Errorf(amqp.ResourceError, amqp.BasicPublishID, "the rest of a message on channel %d did not arrive within %v", number, timeout)
		}
	}
	return nil
}
