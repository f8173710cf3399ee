package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// ErrNoSuchMessage marks a search for a message id that found nothing. With several groups, it counts only if all return it.
var ErrNoSuchMessage = errors.New("not found in the log")

// ErrAgain ends a tail at the broker, and makes its caller resume it.
var ErrAgain = errors.New("the command must be resumed")

var errCutOff = kindError{"the broker's answer was cut off, so the result is incomplete", ErrUnavailable}

// maxSilence is how long a caller waits for the next frame.
const maxSilence = 30 * heartbeatEvery

// Stream is the standard output of a call. Its warnings go to the calling command.
type Stream struct {
	// Result is what the command has passed to [Caller.Return].
	Result json.RawMessage

	ctx      context.Context
	hangUp   context.CancelFunc
	body     io.Closer
	frames   *json.Decoder
	warnings io.Writer
	unread   []byte
	ended    bool
	err      error
}

// Open starts a call in one group. The caller must close the stream.
func (b *Broker) Open(c *cobra.Command, group int, call Call) (*Stream, error) {
	return b.open(c.Context(), c, group, call)
}

func (b *Broker) open(ctx context.Context, c *cobra.Command, group int, call Call) (*Stream, error) {
	caller := api.LogCaller{URL: b.String(), After: call.after}
	if out := terminal.Of(c.OutOrStdout()); out.IsTerminal() {
		caller.Width, caller.Colours = cmp.Or(out.Width(), 80), out.HasColours()
	}
	query, err := call.query(group, caller)
	if err != nil {
		return nil, err
	}
	request, hangUp := context.WithCancel(ctx)
	body, err := b.Stream(request, http.MethodGet, api.LogCommandsPath+"/"+call.Command+"?"+query.Encode(), nil)
	if err != nil {
		hangUp()
		return nil, b.unserved(err)
	}
	return &Stream{ctx: ctx, hangUp: hangUp, body: body, frames: json.NewDecoder(body), warnings: c.ErrOrStderr()}, nil
}

// Read returns io.EOF however the call has ended: see [Stream.Err].
func (s *Stream) Read(p []byte) (int, error) {
	for len(s.unread) == 0 {
		if s.ended {
			return 0, io.EOF
		}
		frame := s.next()
		if s.unread = frame.Out; frame.Err != nil {
			_ = display.Print(s.warnings, string(frame.Err)) // there is nowhere to report that
		}
	}
	n := copy(p, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}

func (s *Stream) next() (frame api.LogFrame) {
	defer time.AfterFunc(maxSilence, s.hangUp).Stop()
	switch err := s.frames.Decode(&frame); {
	case err != nil:
		s.ended, s.err = true, cmp.Or(s.ctx.Err(), error(errCutOff))
	case frame.End != "":
		s.ended, s.err = true, errorOf(frame)
	case frame.Result != nil:
		s.Result = frame.Result
	}
	return frame
}

// Err returns the command's error, once Read has returned io.EOF.
func (s *Stream) Err() error { return s.err }

// Close ends the command if it is still running.
func (s *Stream) Close() {
	_ = s.body.Close() // it was only read
	s.hangUp()
}

// errorOf reverses endOf.
func errorOf(last api.LogFrame) error {
	switch last.End {
	case api.LogDone:
		return nil
	case api.LogFaults:
		return command.ErrFaults
	case api.LogAgain:
		return ErrAgain
	case api.LogNotFound:
		return kindError{last.Reason, ErrNoSuchMessage}
	case api.LogUsage:
		return command.Usagef("%s", last.Reason)
	}
	return errors.New(last.Reason)
}

// endOf returns the last frame of a command.
func endOf(err error) api.LogFrame {
	end := api.LogFailed
	switch {
	case err == nil:
		return api.LogFrame{End: api.LogDone}
	case err == command.ErrFaults:
		end = api.LogFaults
	case err == ErrAgain:
		end = api.LogAgain
	case errors.Is(err, ErrNoSuchMessage):
		end = api.LogNotFound
	case command.IsUsage(err):
		end = api.LogUsage
	}
	return api.LogFrame{End: end, Reason: err.Error()}
}
