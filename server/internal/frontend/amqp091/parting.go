package amqp091

import (
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// parting is a cluster's planned close of a client that publishes without confirms. The connection sends nothing after connection.close, but
// keeps running for publishes and settlements. Some clients, such as pika, read the close only after a publish, which they report as sent.
type parting struct {
	needed atomic.Bool // see MustPart
	timer  *time.Timer // ends the connection; nil until the close is sent
}

func (p *parting) begun() bool { return p.timer != nil }

// MustPart implements [broker.Parter].
func (c *conn) MustPart() bool { return c.parting.needed.Load() }

// Part implements [broker.Parter].
func (c *conn) Part() {
	c.Request(func() error {
		c.parting.needed.Store(c.beginParting())
		return nil
	})
}

// beginParting sends the close if the connection may part, and reports whether it is parting.
func (c *conn) beginParting() bool {
	if c.parting.begun() {
		return true
	}
	if c.Phase != frontend.Running || !c.Client.MayPart() || !c.publishesWithoutConfirms() {
		return false
	}
	for _, ch := range c.channels {
		if ch.content.used && ch.answersPublishes() { // an early close would cut off confirms, and the client would repeat stored messages
			return false
		}
	}
	why := closeError(frontend.Shutdown, frontend.ErrShutdown)
	c.LogClose(frontend.Shutdown, frontend.ErrShutdown, why)
	c.Out.StopHeartbeats()
	c.Out.AddLast(amqp.AppendMethod(nil, 0, c.forVersion(why.ConnectionClose())))
	c.parting.timer = time.AfterFunc(broker.PartingTimeout, func() {
		c.Request(func() error { return frontend.ErrEnd })
	})
	return true
}

// frameWhileParting ignores all that would need a reply.
func (c *conn) frameWhileParting(f amqp.Frame) error {
	if f.Channel == 0 {
		return c.frameWhileClosing(f)
	}
	ch := c.channel(f.Channel)
	if ch == nil || ch.closing || ch.answersPublishes() {
		return nil
	}
	if f.Type == amqp.FrameMethod {
		switch amqp.PeekMethod(f.Payload) {
		case amqp.BasicPublishID, amqp.BasicAckID, amqp.BasicNackID, amqp.BasicRejectID:
		default:
			return nil
		}
	}
	return ch.frame(f)
}

// endParting is called when any connection has stored its last publishes.
func (c *conn) endParting() {
	c.parting.needed.Store(false)
	if c.parting.begun() {
		c.parting.timer.Stop()
		c.Phase = frontend.Closing
	}
}
