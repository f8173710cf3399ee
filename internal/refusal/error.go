package refusal

import (
	"errors"
	"fmt"
)

// Error is a refusal. Its text is RabbitMQ's where there is one: programs and people search for it.
type Error struct {
	Cause Cause
	Text  string
	Limit bool // a limit was reached; some protocols have a code for that
	Kind  Kind `json:",omitempty"`
}

// Cause classifies a refusal for programs.
type Cause uint8

const (
	NotFound       Cause = iota + 1 // the resource does not exist
	Forbidden                       // the user lacks permission, or the action is never permitted
	Locked                          // the resource is exclusive to another connection
	Precondition                    // the request is invalid or conflicts with the current state
	NotAllowed                      // the request is not allowed on this connection
	NotImplemented                  // the broker does not support the request
	Malformed                       // a message cannot be read
	Broken                          // a part of the broker has failed
	Gone                            // the user or virtual host of the connection has been deleted
)

// Kind refines a Cause. The causes follow the reply codes of AMQP 0-9-1, and other protocols have finer ones. Most refusals have no kind.
type Kind uint8

const (
	InvalidArgument Kind = iota + 1 // of a declaration, binding or consumer; or a message's expiration
	InvalidMessage                  // a header, key or body that the broker must interpret is not valid
	WrongUserID                     // a message's user id is not its publisher's
	ExclusiveUse                    // a consumer conflicts with an exclusive one
	StreamExists                    // a new stream or super stream exists already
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

// AtLimit returns a refusal with Limit set.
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
