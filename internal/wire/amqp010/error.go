package amqp010

import (
	"errors"
	"fmt"
)

// ErrorCode is the reason for an [ExecutionException].
type ErrorCode uint16

// The reasons for exceptions.
const (
	UnauthorizedAccess    ErrorCode = 403
	NotFound              ErrorCode = 404
	ResourceLocked        ErrorCode = 405
	PreconditionFailed    ErrorCode = 406
	ResourceDeleted       ErrorCode = 408
	IllegalState          ErrorCode = 409
	CommandInvalid        ErrorCode = 503
	ResourceLimitExceeded ErrorCode = 506
	NotAllowed            ErrorCode = 530
	IllegalArgument       ErrorCode = 531
	NotImplemented        ErrorCode = 540
	InternalError         ErrorCode = 541
	InvalidArgument       ErrorCode = 542
)

// Errorf returns an exception. The caller that sends it fills in the command.
func Errorf(code ErrorCode, format string, args ...any) *ExecutionException {
	return &ExecutionException{ErrorCode: code, Description: fmt.Sprintf(format, args...)}
}

// Error returns the description and the code.
func (m *ExecutionException) Error() string {
	return fmt.Sprintf("%s (%d)", m.Description, m.ErrorCode)
}

// The errors of malformed input.
var (
	errTruncated    = errors.New("a value is longer than the data that holds it")
	errTrailing     = errors.New("there are bytes after the last field")
	errCount        = errors.New("the count of a map, list or array does not match its size")
	errDepth        = fmt.Errorf("values are nested more than %d levels deep", MaxDepth)
	errReservedType = errors.New("a value has a reserved type code")
	errElementType  = errors.New("an array has elements of the wrong type")
	errStructType   = errors.New("a struct has an unexpected type")
	errSetSize      = errors.New("the size of a sequence set is not a multiple of 8")
	errRange        = errors.New("a range in a sequence set ends before it begins")
)
