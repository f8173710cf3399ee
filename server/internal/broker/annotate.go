package broker

import (
	wire "github.com/millrace-mq/millrace/internal/amqp1"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Annotate adds the annotations of an outcome, a map of AMQP 1.0, to a delivery's message: see [queue.Session.Annotate]. It takes effect at
// once, and the delivery's settlement must follow.
func (s *Session) Annotate(tag queue.Tag, annotations wire.Value) {
	vh := s.connection.vhost
	due := message.DueOf(annotations, vh.broker.Now())
	vh.Queues.Lock()
	kept := s.Session.Annotate(tag, func(former []byte) []byte { return message.AddAnnotations(former, annotations) }, due)
	vh.Queues.Unlock()
	if !kept && !s.droppedAnnotations {
		s.droppedAnnotations = true
		vh.broker.logger.Warn("annotations of an outcome were dropped: too many bytes; the outcome itself applies",
			"vhost", vh.Name, "user", s.connection.user.Name, "limit_per_message", queue.MaxAnnotations, "limit_per_vhost", queue.MaxAllAnnotations)
	}
}
