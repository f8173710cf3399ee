package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// mostLogTools is how many queries may run at a time; others wait. Each reads the log as fast as the disk allows.
const mostLogTools = 2

// logViews are the views below /api/log, with the parameter for the argument of those that have one. They show the messages of all
// virtual hosts, so they need the administrator tag.
var logViews = map[logquery.View]string{
	logquery.Cat: "", logquery.Tail: "", logquery.Stat: "", logquery.Outcomes: "", logquery.Files: "", logquery.Bindings: "",
	logquery.Explain: "record", logquery.Queue: "name",
}

// toolOutput is a response that streams the JSON lines of a query.
type toolOutput struct{ query *logquery.Query }

func readLog(r *request) (any, error) {
	view := logquery.View(r.names["command"])
	argument, known := logViews[view]
	if !known || r.api.LogTool == nil {
		return nil, notFound
	}
	parameters, err := r.groupOfLog()
	if err != nil {
		return nil, err
	}
	if argument != "" && parameters.Has(argument) {
		parameters[logquery.Argument] = parameters[argument]
		parameters.Del(argument)
	}
	if r.api.hasGroups() && logquery.New(view).Flags().Lookup("vhost") == nil { // it has selected the group
		parameters.Del("vhost")
	}
	q, err := parseQuery(view, parameters)
	if err != nil {
		return nil, err
	} else if view == logquery.Tail && q.Follow {
		return nil, badRequest(`tail does not accept the parameter "follow"`)
	}
	q.Scope, q.Output.JSON, q.Output.Rows = logquery.WholeLog, true, false
	return toolOutput{q}, nil
}

func parseQuery(view logquery.View, parameters url.Values) (*logquery.Query, error) {
	q, err := logquery.Parse(view, parameters)
	if err != nil {
		return nil, badRequest(err.Error())
	}
	return q, nil
}

// runLogTool answers a query as soon as fewer than mostLogTools are running. One that follows the log does not count.
func (a *API) runLogTool(ctx context.Context, q *logquery.Query, emit logquery.Emit) error {
	a.prepareQuery(q)
	return a.runPrepared(ctx, q, emit)
}

// runPrepared is runLogTool after prepareQuery.
func (a *API) runPrepared(ctx context.Context, q *logquery.Query, emit logquery.Emit) error {
	if !q.FollowsLog() {
		select {
		case a.logTools <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		defer func() { <-a.logTools }()
	}
	var damage string
	err := a.LogTool(ctx, q, func(f logquery.Frame) error {
		if w := f.Warning; w != nil && w.Kind != logquery.HistoryGap {
			damage = cmp.Or(damage, strings.TrimPrefix(w.Text, "warning: "))
		}
		return emit(f)
	})
	if errors.Is(err, logquery.Faults) {
		return logquery.Faults.Errorf("%s", damage)
	}
	return err
}

// prepareQuery adds what only the broker knows to a query, and logs what the query needs.
func (a *API) prepareQuery(q *logquery.Query) {
	if q.View == logquery.Explain || q.Publisher != "" || q.MayNeedOutcomes() {
		a.Broker.LogPublishers()
	}
	if a.Schemas != nil && q.Decoding.As != "" {
		q.Decoding.Library = a.Schemas.Paths
	}
	q.Group = logquery.Optional[int]{Value: a.Group, Given: a.hasGroups()}
}

// queryFailure converts a query's error to a response. It passes on the error's text, so the caller must have checked that the user may see it.
func queryFailure(ctx context.Context, err error) error {
	switch _, own := errors.AsType[*failure](err); {
	case err == nil, own:
		return err
	case context.Cause(ctx) == errSearchTurnOver:
		return &failure{http.StatusServiceUnavailable, "busy", errSearchTurnOver.Error()}
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, logquery.BeforeHistory):
		return &failure{http.StatusBadRequest, "before_history", err.Error()}
	}
	return badRequest(err.Error())
}

// write implements list. An error after the first line is reported in a final line.
func (o toolOutput) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	err := r.api.runLogTool(ctx, o.query, func(f logquery.Frame) (err error) {
		if len(f.Out) > 0 {
			_, err = out.Write(f.Out)
		} else if w := f.Warning; w != nil && (o.query.View == logquery.Outcomes || w.Kind != logquery.HistoryGap && w.Kind != logquery.Undecoded) {
			out.warn(w)
		}
		return err
	})
	if err == nil || ctx.Err() != nil {
		out.begin()
		return nil
	}
	if !out.begun {
		return queryFailure(ctx, err)
	}
	out.tell(object{"kind": "error", "reason": err.Error()})
	return nil
}

// warn passes on a warning for which the lines have no field: in a header, or after the first line in a trailer.
func (l *lines) warn(w *logquery.Warning) {
	name := api.WarningHeader
	if l.begun {
		name = http.TrailerPrefix + name
	}
	if len(l.w.Header()[name]) < maxWarnings {
		l.w.Header()[name] = append(l.w.Header()[name], headerText(w.Text))
	}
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
