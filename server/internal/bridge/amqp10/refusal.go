package amqp10

import (
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// refusalOf returns nil for the one outcome by which a broker takes responsibility for a message.
//
// The outcome rejected means that the message is invalid (part 3, 3.4.3). But brokers also use it when they are full or busy, and RabbitMQ
// uses it for nothing else.
func (d *destination) refusalOf(s *wire.State) error {
	switch {
	case s.Code == wire.CodeAccepted:
		return nil
	case s.Code == wire.CodeReleased:
		return errors.New("the broker released a message: it reaches no queue")
	case s.Code != wire.CodeRejected:
		return errors.New("the broker settled a message without accepting it")
	}
	err := errors.New("the broker rejected a message")
	if s.Error != nil {
		err = fmt.Errorf("%w: %w", err, s.Error)
	}
	if s.Error == nil && d.isRabbitMQ() || s.Error != nil && !blamesMessage(s.Error) && (d.isRabbitMQ() || mayPass(s.Error.Condition)) {
		return err
	}
	return forward.Unacceptable(err)
}

// isRabbitMQ tells RabbitMQ from Millrace, which gives the same name for the sake of clients.
func (d *destination) isRabbitMQ() bool { return d.Product == "RabbitMQ" && !d.hasHops() }

// mayPass reports whether a rejection is for the state of the broker.
func mayPass(condition wire.Symbol) bool {
	switch condition {
	case wire.ResourceLimitExceeded, wire.InternalError, wire.NotFound, wire.UnauthorizedAccess, wire.ResourceLocked, wire.ResourceDeleted,
		wire.IllegalState, "com.microsoft:server-busy", "com.microsoft:timeout", "com.microsoft:entity-disabled":
		return true
	}
	return false
}

// blamesMessage reports whether an error can only be about a message.
func blamesMessage(e *wire.Error) bool {
	switch e.Condition {
	case wire.MessageSizeExceeded, wire.DecodeError, wire.InvalidField:
		return true
	case wire.UnauthorizedAccess: // only the text tells these from a lost permission for the whole address
		return refusal.NamesAnyUserID(e.Description) || refusal.NamesTopic(e.Description)
	}
	return false
}

// markEnd marks the error with which a broker has ended the link, if a message has caused it.
func markEnd(err error) error {
	if reason, ok := errors.AsType[*wire.Error](err); ok && blamesMessage(reason) {
		return forward.Unacceptable(err)
	}
	return err
}
