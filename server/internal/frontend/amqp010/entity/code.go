package entity

import (
	"errors"
	"strings"

	"github.com/millrace-mq/millrace/internal/amqp010"
	"github.com/millrace-mq/millrace/internal/refusal"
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
	// The causes follow AMQP 0-9-1's reply codes. Where 0-10 differs, only the text tells the cases apart.
	switch {
	case why.Limit:
		code = amqp010.ResourceLimitExceeded
	case why == broker.LoginExpired, why.Cause == refusal.Precondition && strings.HasPrefix(why.Text, "user_id property set to"):
		code = amqp010.UnauthorizedAccess
	case why.Cause == refusal.Forbidden && strings.HasSuffix(why.Text, "' in exclusive use"):
		code = amqp010.ResourceLocked
	case why.Cause == refusal.Precondition && strings.HasPrefix(why.Text, "invalid "):
		code = amqp010.InvalidArgument
	}
	return code, why.Text, true
}
