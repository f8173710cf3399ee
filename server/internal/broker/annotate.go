package broker

import (
	"github.com/millrace-mq/millrace/internal/message"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Annotations are those of one outcome, which may cover many deliveries (A1-OUT-16, A1-OUT-17).
type Annotations struct {
	section []byte // nil if there is nothing to add, or a limit has been reached
	due     int64
}

// AnnotationsOf reads the map of annotations in an outcome. It returns nil if there are none.
func (s *Session) AnnotationsOf(entries wire.Value, o queue.Outcome) *Annotations {
	if items := entries.Items(); items.Len() == 0 {
		return nil
	}
	a := &Annotations{section: message.OutcomeAnnotations(entries)}
	if o != queue.Rejected && o != queue.Declined {
		b := s.connection.vhost.broker
		if due := message.DueOf(entries, b.TimeOfDay().Now()); due != 0 {
			a.due = b.TimeOfDay().toBrokerTime(due)
		}
	}
	return a
}

// Annotate adds annotations to the message of a delivery: see [queue.Session.Annotate]. The delivery's settlement must follow. a may be nil.
func (s *Session) Annotate(tag queue.Tag, a *Annotations) {
	if a == nil {
		return
	}
	var edit func([]byte) []byte
	if len(a.section) > 0 {
		edit = func(former []byte) []byte { return message.AddAnnotations(former, a.section) }
	}
	vh := s.connection.vhost
	vh.LockQueues()
	kept := s.Session.Annotate(tag, edit, a.due)
	vh.UnlockQuiet()
	if kept {
		return
	}
	a.section = nil // a range of deliveries must not repeat the work in vain
	if !s.droppedAnnotations {
		s.droppedAnnotations = true
		vh.broker.logger.Warn("annotations of an outcome were dropped because they exceed a limit; the outcome itself applies",
			"vhost", vh.Name, "user", s.connection.user.Name, "bytes_per_message", queue.MaxAnnotations, "bytes_per_vhost", queue.MaxAllAnnotations)
	}
}
