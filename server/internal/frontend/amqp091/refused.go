package amqp091

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// replyCodes maps the causes of refusals to AMQP reply codes.
var replyCodes = map[refusal.Cause]amqp.ReplyCode{
	refusal.NotFound:       amqp.NotFound,
	refusal.Forbidden:      amqp.AccessRefused,
	refusal.Locked:         amqp.ResourceLocked,
	refusal.Precondition:   amqp.PreconditionFailed,
	refusal.NotAllowed:     amqp.NotAllowed,
	refusal.NotImplemented: amqp.NotImplemented,
	refusal.Malformed:      amqp.SyntaxError,
	refusal.Broken:         amqp.InternalError,
	refusal.Gone:           amqp.ConnectionForced,
}

// replyError converts a refusal to an AMQP error. method is the method being executed, or 0 if there is none (ERR-02).
func replyError(why *refusal.Error, method amqp.MethodID) *amqp.Error {
	if why.Cause == refusal.Gone { // not caused by the client's method
		method = 0
	}
	return &amqp.Error{Code: replyCodes[why.Cause], Text: why.Text, Method: method}
}

// asReplyError is like replyError, but accepts any error. Errors other than refusals are returned unchanged.
func asReplyError(err error, method amqp.MethodID) error {
	if why, ok := errors.AsType[*refusal.Error](err); ok {
		return replyError(why, method)
	}
	return err
}
