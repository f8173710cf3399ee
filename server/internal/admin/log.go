package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// LogTool runs a 'millrace log' command on the broker's data folder and writes its JSON lines to out. Its errors can be shown to the user.
type LogTool func(ctx context.Context, out io.Writer, args ...string) error

// usageError is an error of a [LogTool] that concerns only its arguments, and so reveals nothing of the log.
type usageError interface {
	error
	BadUsage()
}

// wholeLog is the scope of a query whose route has checked the user's rights itself.
var wholeLog = api.LogScope{All: true}

// mostLogTools is how many commands may run at a time; others wait. Each reads the log as fast as the disk allows.
const mostLogTools = 2

// toolOutput is a response that streams a command's output.
type toolOutput struct{ query api.LogQuery }

func readLog(r *request) (any, error) {
	name := r.names["command"]
	c, known := api.LogViews[name]
	if !known || r.api.LogTool == nil {
		return nil, notFound
	}
	query, err := r.groupOfLog()
	if err != nil {
		return nil, err
	}
	q := api.LogQuery{Command: name, Flags: url.Values{}, Scope: wholeLog}
	for flag, values := range query {
		switch {
		case flag == c.Argument && flag != "" && len(values) == 1:
			q.Args = values
		case slices.Contains(c.Flags, flag):
			q.Flags[flag] = values
		case flag == "vhost" && r.api.hasGroups(): // it has selected the group
		default:
			return nil, badRequest(fmt.Sprintf("%s does not accept the parameter %.100q", name, flag))
		}
	}
	return toolOutput{q}, nil
}

// runLogTool runs a command as soon as fewer than mostLogTools are running.
func (a *API) runLogTool(ctx context.Context, out io.Writer, q api.LogQuery) error {
	select {
	case a.logTools <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-a.logTools }()
	return a.runLogToolNow(ctx, out, q)
}

func (a *API) runLogToolNow(ctx context.Context, out io.Writer, q api.LogQuery) error {
	return a.LogTool(ctx, out, a.logToolArgs(q)...)
}

// logToolArgs prepares the log for a command, and returns its arguments.
func (a *API) logToolArgs(q api.LogQuery) []string {
	if q.Command == "explain" || q.Flags.Has("publisher") {
		a.Broker.LogPublishers()
	}
	args := q.Argv()
	if a.Schemas != nil && q.Flags.Has(api.DecodeAsFlag) {
		for _, path := range slices.Backward(a.Schemas.Paths) {
			args = slices.Insert(args, 1, "--"+bodies.LibraryFlag+"="+path)
		}
	}
	if a.hasGroups() {
		args = slices.Insert(args, 1, "--group="+strconv.Itoa(a.Group))
	}
	return args
}

// write implements list. An error after the first line is reported in a final line.
func (o toolOutput) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	err := r.api.runLogTool(ctx, out, o.query)
	if err == nil || ctx.Err() != nil {
		out.begin()
		return nil
	}
	if !out.begun {
		return badRequest(err.Error())
	}
	out.tell(object{"kind": "error", "reason": err.Error()})
	return nil
}

// lines streams JSON lines, and flushes after each write.
type lines struct {
	w       http.ResponseWriter
	control *http.ResponseController
	timeout time.Duration // of each write
	begun   bool
}

// streamLines prepares a response of JSON lines. The context ends with the request or the server. The caller must call end.
func (r *request) streamLines(w http.ResponseWriter) (_ context.Context, out *lines, end func()) {
	ctx, cancel := context.WithCancel(r.Context())
	unwatch := context.AfterFunc(r.api.streams, cancel)
	out = &lines{w: w, control: http.NewResponseController(w), timeout: liveWrites}
	_ = out.control.SetReadDeadline(time.Time{}) // the server's deadline would end a long response
	return ctx, out, func() {
		_ = out.control.SetWriteDeadline(time.Now().Add(liveWrites)) // for the rest of the response
		unwatch()
		cancel()
	}
}

// send writes a value as one line of JSON.
func (l *lines) send(line any) error {
	text, err := json.Marshal(line)
	if err == nil {
		_, err = l.Write(append(text, '\n'))
	}
	return err
}

// tell is send for callers that learn of a lost client from their context.
func (l *lines) tell(line any) { _ = l.send(line) }

func (l *lines) begin() {
	if !l.begun {
		l.begun = true
		l.w.Header().Set("Content-Type", "application/x-ndjson")
	}
}

func (l *lines) Write(p []byte) (int, error) {
	l.begin()
	_ = l.control.SetWriteDeadline(time.Now().Add(l.timeout))
	n, err := l.w.Write(p)
	_ = l.control.Flush()
	return n, err
}

// digest summarizes the durable state, for comparing it with a copy that was built from the log.
func digest(r *request) (any, error) {
	if _, err := r.groupOfLog(); err != nil {
		return nil, err
	}
	d, err := r.api.Broker.Digest()
	if errors.Is(err, broker.ErrBusy) {
		return nil, &failure{http.StatusServiceUnavailable, "busy", err.Error()}
	}
	return d, err
}
