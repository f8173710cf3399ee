package amqp091

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Classify implements [frontend.Classifier].
func (c *conn) Classify(input []byte) (channel uint16, class frontend.FrameClass, size int) {
	f, size, err := amqp.ParseFrame(input, c.frameMax)
	if err != nil {
		f, size, err = c.parseLargeHeader(input, err)
	}
	if err != nil || size == 0 {
		return 0, frontend.Command, 0
	}
	return f.Channel, c.classOf(f), size
}

func (c *conn) classOf(f amqp.Frame) frontend.FrameClass {
	switch {
	case f.Type == amqp.FrameHeartbeat:
		return frontend.Heartbeat
	case f.Type != amqp.FrameMethod:
		return frontend.Content
	case f.Channel == 0 && c.old: // AMQP 0-8 numbers its close differently, and has no other method for an open connection
		return frontend.Last
	}
	switch amqp.PeekMethod(f.Payload) {
	case amqp.ConnectionCloseID:
		return frontend.Last
	case amqp.BasicPublishID:
		var m amqp.BasicPublish
		if m.Decode(f.Payload) == nil && decides(&m) {
			return frontend.Content // a decision takes no space, and acks may overtake it
		}
		return frontend.Publish
	case amqp.BasicAckID, amqp.BasicNackID, amqp.BasicRejectID:
		if ch := c.channel(f.Channel); ch != nil && ch.content.stage == noContent {
			return frontend.Settlement
		}
	}
	return frontend.Command
}

// decides reports whether a publish commits or rolls back a transactional message.
func decides(m *amqp.BasicPublish) bool {
	return m.Ticket == 0 && (&message.Message{Keys: m.Keys}).Decides()
}
