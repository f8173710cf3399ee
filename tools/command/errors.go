package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/millrace-mq/millrace/tools/terminal"
)

// Exit codes.
const (
	ExitOK          = 0
	ExitFailed      = 1   // the command failed, or found faults
	ExitUsage       = 2   // invalid command line
	ExitInterrupted = 130 // interrupted by a signal
)

// ErrFaults is returned by a command that has found faults and already reported them.
var ErrFaults = errors.New("faults found")

// usageError is a mistake in the command line.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// Usage marks an error as a usage error; nil stays nil.
func Usage(err error) error {
	if err == nil {
		return nil
	}
	return usageError{err}
}

// IsUsage reports whether an error is a usage error.
func IsUsage(err error) bool { return errors.As(err, new(usageError)) }

// Usagef formats a usage error.
func Usagef(format string, args ...any) error { return Usage(fmt.Errorf(format, args...)) }

// Line formats an error as one line, with semicolons between joined errors.
func Line(err error) string {
	text := terminal.Safe(strings.ReplaceAll(err.Error(), "\n", "; "))
	var path *os.PathError
	if errors.As(err, &path) && errors.Is(err, os.ErrPermission) {
		text += " (check the folder's owner and permissions)"
	}
	return text
}

// outcome returns the exit code for a command's error, and the message to print, if any.
func outcome(path string, err error) (code int, line string) {
	switch {
	case err == nil:
		return ExitOK, ""
	case IsUsage(err):
		return ExitUsage, fmt.Sprintf("%s: %s; see '%s --help'", path, Line(err), path)
	case errors.Is(err, context.Canceled):
		return ExitInterrupted, path + ": interrupted"
	case err == ErrFaults:
		return ExitFailed, ""
	}
	return ExitFailed, path + ": " + Line(err)
}
