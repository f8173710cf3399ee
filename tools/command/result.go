package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/terminal"
)

// Result collects the work that a command was asked for and has left undone, although it went on. Both the command's last line and its exit
// code follow from it. It is safe for concurrent use.
type Result struct {
	mu       sync.Mutex
	undone   int
	writeErr error // the first of stdout
}

type resultKey struct{}

// Undone prints a part of its work that a command cannot do. The command may continue, but will exit with 1.
func Undone(c *cobra.Command, format string, args ...any) {
	text := fmt.Sprintf("%s: %s\n", c.CommandPath(), terminal.Safe(fmt.Sprintf(format, args...)))
	_, _ = io.WriteString(c.ErrOrStderr(), terminal.Of(c.ErrOrStderr()).Fold(text)) // the exit code tells too
	r := c.Context().Value(resultKey{}).(*Result)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.undone++
}

// NewResult returns an empty result. It replaces the streams' stdout with one whose errors count as undone work.
func NewResult(ctx context.Context, streams *Streams) (context.Context, *Result) {
	r := new(Result)
	// Commands ask a terminal for its width and a pipe for its reader. Neither can run out of space, so they stay as they are.
	if file, ok := streams.Out.(*os.File); ok && !terminal.Of(file).IsTerminal() {
		if info, err := file.Stat(); err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
			streams.Out = output{file, r}
		}
	}
	return context.WithValue(ctx, resultKey{}, r), r
}

// Err returns nil if nothing was left undone.
func (r *Result) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.writeErr != nil:
		return r.writeErr
	case r.undone > 0:
		return errors.New("not all of it was done; see above")
	}
	return nil
}

// output is a file on stdout.
type output struct {
	file   *os.File
	result *Result
}

func (o output) Write(b []byte) (int, error) {
	n, err := o.file.Write(b)
	if err != nil {
		o.result.mu.Lock()
		defer o.result.mu.Unlock()
		if o.result.writeErr == nil {
			o.result.writeErr = err
		}
	}
	return n, err
}

// SyncOutput returns once all that a command has printed is safe, so that it may remove the originals.
func SyncOutput(c *cobra.Command) error {
	o, isFile := c.OutOrStdout().(output)
	if !isFile {
		return nil
	}
	if err := o.result.Err(); err != nil {
		return err
	}
	if err := o.file.Sync(); !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) { // as for /dev/null
		return err
	}
	return nil
}
