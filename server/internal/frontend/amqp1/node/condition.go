package node

import (
	"errors"
	"strings"
	"unicode"

	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/wal"
)

var conditions = map[refusal.Cause]wire.Symbol{
	refusal.NotFound:       wire.NotFound,
	refusal.Forbidden:      wire.UnauthorizedAccess,
	refusal.Locked:         wire.ResourceLocked,
	refusal.Precondition:   wire.PreconditionFailed,
	refusal.NotAllowed:     wire.UnauthorizedAccess,
	refusal.NotImplemented: wire.NotImplemented,
	refusal.Malformed:      wire.DecodeError,
	refusal.Broken:         wire.InternalError,
	refusal.Gone:           wire.ConnectionForced,
}

// Condition returns the error that a client gets for err, or nil if err is an internal error.
func Condition(err error) *wire.Error {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e
	}
	if errors.Is(err, wal.ErrFull) {
		return &wire.Error{Condition: wire.ResourceLimitExceeded, Description: refusal.DiskFullText}
	}
	why, ok := errors.AsType[*refusal.Error](err)
	if !ok {
		return nil
	}
	condition := conditions[why.Cause]
	switch {
	case why.Limit:
		condition = wire.ResourceLimitExceeded
	case why == broker.LoginExpired, why.Kind == refusal.WrongUserID: // A1-ERR-01
		condition = wire.UnauthorizedAccess
	case why.Kind == refusal.InvalidMessage:
		condition = wire.InvalidField // A1-ADDR-09, A1-DELAY-01
	case why.Kind == refusal.ExclusiveUse: // A1-ERR-07
		condition = wire.ResourceLocked
	}
	return &wire.Error{Condition: condition, Description: oneLine(why.Text)}
}

// oneLine makes text that includes a client's input fit for a description: valid UTF-8 without control characters.
func oneLine(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return unicode.ReplacementChar
		}
		return r
	}, text)
}

// excerpt returns as much of a client's input as an error may repeat.
func excerpt(text string) string {
	if len(text) > maxName {
		text = text[:maxName] + "..."
	}
	return oneLine(text)
}
