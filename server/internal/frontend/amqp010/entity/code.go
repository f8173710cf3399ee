package entity

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/wal"
)

var codes = map[refusal.Cause]amqp010.ErrorCode{
	refusal.NotFound:       amqp010.NotFound,
	refusal.Forbidden:      amqp010.UnauthorizedAccess,
	refusal.Locked:         amqp010.ResourceLocked,
	refusal.Precondition:   amqp010.PreconditionFailed,
	refusal.NotAllowed:     amqp010.NotAllowed,
	refusal.NotImplemented: amqp010.NotImplemented,
	refusal.Malformed:      amqp010.InvalidArgument,
	refusal.Broken:         amqp010.InternalError,
	refusal.Gone:           amqp010.ResourceDeleted,
}

// Code returns the code and the description of the exception that a client gets for err. ok is false for an internal error.
func Code(err error) (code amqp010.ErrorCode, text string, ok bool) {
	if e, ok := errors.AsType[*amqp010.ExecutionException](err); ok {
		return e.ErrorCode, e.Description, true
	}
	if errors.Is(err, wal.ErrFull) {
		return amqp010.ResourceLimitExceeded, refusal.DiskFullText, true
	}
	why, ok := errors.AsType[*refusal.Error](err)
	if !ok {
		return amqp010.InternalError, "", false
	}
	code = codes[why.Cause]
	switch {
	case why.Limit:
		code = amqp010.ResourceLimitExceeded
	case why == broker.LoginExpired, why.Kind == refusal.WrongUserID:
		code = amqp010.UnauthorizedAccess
	case why.Kind == refusal.ExclusiveUse:
		code = amqp010.ResourceLocked
	case why.Kind == refusal.InvalidArgument, why.Kind == refusal.InvalidMessage:
		code = amqp010.InvalidArgument
	}
	return code, why.Text, true
}
