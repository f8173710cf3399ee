package refusal

import (
	"errors"
	"fmt"
)

// Error is a refusal. Its text is RabbitMQ's where there is one: programs and people search for it.
type Error struct {
	Cause Cause
	Text  string
	Limit bool // there are too many of something, which some protocols have a code for
	Kind  Kind `json:",omitempty"`
}

// Cause is what a program can branch on.
type Cause uint8

const (
	NotFound       Cause = iota + 1 // the thing does not exist
	Forbidden                       // the user may not do this, or nobody may
	Locked                          // the thing is another connection's alone
	Precondition                    // what was asked does not fit what is there, or is not valid
	NotAllowed                      // the connection may not go on like this
	NotImplemented                  // the broker cannot do this
	Malformed                       // a message cannot be read
	Broken                          // a part of the broker does not work
	Gone                            // the user or virtual host of the connection has been deleted
)

// Kind refines a Cause. The causes follow the reply codes of AMQP 0-9-1, and other protocols have finer ones. Most refusals have no kind.
type Kind uint8

const (
	InvalidArgument Kind = iota + 1 // of a declaration, binding or consumer; or a message's expiration
	InvalidMessage                  // a header, key or body that the broker must interpret is not valid
	WrongUserID                     // a message names another user than its publisher
	ExclusiveUse                    // a consumer conflicts with an exclusive one
)

// Errorf makes a refusal of this kind.
func (k Kind) Errorf(format string, args ...any) *Error {
	cause := Precondition
	if k == ExclusiveUse {
		cause = Forbidden
	}
	return &Error{Cause: cause, Text: fmt.Sprintf(format, args...), Kind: k}
}

// Errorf makes a refusal.
func Errorf(cause Cause, format string, args ...any) *Error {
	return &Error{Cause: cause, Text: fmt.Sprintf(format, args...)}
}

// AtLimit makes a refusal for a limit that is reached.
func AtLimit(cause Cause, format string, args ...any) *Error {
	return &Error{Cause: cause, Text: fmt.Sprintf(format, args...), Limit: true}
}

// Error implements error.
func (e *Error) Error() string { return e.Text }

// DiskFullText tells a client that the log had no room for its request.
const DiskFullText = "the broker's disk is full; the operation was not stored"

// TextOf returns the text of the refusal in err's chain. Any other error may name files or nodes, so it gets a fixed text, and the caller
// must log it.
func TextOf(err error) string {
	if why, ok := errors.AsType[*Error](err); ok {
		return why.Text
	}
	return "internal error; the broker's log has the details"
}
