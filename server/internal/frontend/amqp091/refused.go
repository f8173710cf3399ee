package amqp091

import (
	"errors"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/refusal"
)

// replyCodes are the codes by which clients know the causes of refusals.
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

// replyError is a refusal as the client is told of it. method is the one that was being executed, 0 if none was
// (ERR-02).
func replyError(why *refusal.Error, method amqp.MethodID) *amqp.Error {
	if why.Cause == refusal.Gone { // whatever the client was about to do
		method = 0
	}
	return &amqp.Error{Code: replyCodes[why.Cause], Text: why.Text, Method: method}
}

// refusedIn is replyError for any error: those that are no refusal stay as they are.
func refusedIn(err error, method amqp.MethodID) error {
	if why, ok := errors.AsType[*refusal.Error](err); ok {
		return replyError(why, method)
	}
	return err
}
