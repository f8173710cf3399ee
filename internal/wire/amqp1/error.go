package amqp1

import "fmt"

// Error is the error of a close, end, detach or rejected outcome.
type Error struct {
	Condition   Symbol
	Description string
	Info        Map
}

// The conditions that the standard defines.
const (
	InternalError         Symbol = "amqp:internal-error"
	NotFound              Symbol = "amqp:not-found"
	UnauthorizedAccess    Symbol = "amqp:unauthorized-access"
	DecodeError           Symbol = "amqp:decode-error"
	ResourceLimitExceeded Symbol = "amqp:resource-limit-exceeded"
	NotAllowed            Symbol = "amqp:not-allowed"
	InvalidField          Symbol = "amqp:invalid-field"
	NotImplemented        Symbol = "amqp:not-implemented"
	ResourceLocked        Symbol = "amqp:resource-locked"
	PreconditionFailed    Symbol = "amqp:precondition-failed"
	ResourceDeleted       Symbol = "amqp:resource-deleted"
	IllegalState          Symbol = "amqp:illegal-state"
	FrameSizeTooSmall     Symbol = "amqp:frame-size-too-small"

	ConnectionForced Symbol = "amqp:connection:forced"
	FramingError     Symbol = "amqp:connection:framing-error"

	WindowViolation  Symbol = "amqp:session:window-violation"
	HandleInUse      Symbol = "amqp:session:handle-in-use"
	UnattachedHandle Symbol = "amqp:session:unattached-handle"

	DetachForced          Symbol = "amqp:link:detach-forced"
	TransferLimitExceeded Symbol = "amqp:link:transfer-limit-exceeded"
	MessageSizeExceeded   Symbol = "amqp:link:message-size-exceeded"

	TransactionUnknownID Symbol = "amqp:transaction:unknown-id"
	TransactionRollback  Symbol = "amqp:transaction:rollback"
	TransactionTimeout   Symbol = "amqp:transaction:timeout"
)

// Errorf returns an error with a formatted description.
func Errorf(condition Symbol, format string, args ...any) *Error {
	return &Error{Condition: condition, Description: fmt.Sprintf(format, args...)}
}

// Error implements error.
func (e *Error) Error() string { return string(e.Condition) + ": " + e.Description }

func (e *Error) append(dst []byte) []byte {
	if e == nil {
		return append(dst, typeNull)
	}
	w := beginComposite(dst, CodeError)
	w.symbol(e.Condition)
	w.string(e.Description)
	w.dictionary(e.Info)
	return w.end()
}

func (f *fields) error(name string) *Error {
	inner, ok := f.composite(name, CodeError)
	if !ok {
		return nil
	}
	inner.need("condition")
	e := &Error{Condition: inner.symbol("condition"), Description: inner.prose("description"), Info: inner.dictionary("info")}
	f.fail(inner.end())
	return e
}

// The errors of malformed values. They must not be modified.
var (
	errTruncated = &Error{Condition: DecodeError, Description: "a value is longer than the data that holds it"}
	errCount     = &Error{Condition: DecodeError, Description: "the count of a list, map or array does not match its size"}
	errDepth     = Errorf(DecodeError, "values are nested more than %d levels deep", MaxDepth)
)

func unknownConstructor(c byte) *Error {
	return Errorf(DecodeError, "unknown type constructor 0x%02x", c)
}
