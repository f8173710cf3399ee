package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
)

// timelineParameters are flags of 'millrace log explain', with underscores.
var timelineParameters = []string{"correlation_id", "trace_id", "since", "from", "to"}

// timelineQuery is a response with the [api.Timeline] of one group. A user who is not an administrator gets the messages that a
// [restrictedSearch] would find.
type timelineQuery struct{ api.LogQuery }

func showTimeline(r *request) (any, error) {
	if r.api.LogTool == nil {
		return nil, notFound
	}
	query, q := r.URL.Query(), api.LogQuery{Command: "explain", Flags: url.Values{}}
	if len(query["correlation_id"])+len(query["trace_id"]) != 1 {
		return nil, badRequest("give either correlation_id or trace_id")
	}
	for name, values := range query {
		switch {
		case hasNUL(values):
			return nil, errNUL(name)
		case !slices.Contains(timelineParameters, name):
			return nil, badRequest(fmt.Sprintf("unknown parameter %.100q", name))
		}
		q.Flags[strings.ReplaceAll(name, "_", "-")] = values
	}
	return timelineQuery{q}, nil
}

// write implements list.
func (q timelineQuery) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	var readable readableQueues
	if r.user.MayAdminister() {
		q.Scope = wholeLog
	} else {
		turn, release, err := r.api.takeSearchTurn(ctx)
		if err != nil {
			return err
		}
		defer release()
		if err := readable.find(turn, r, nil, nil); err != nil {
			return err
		}
		ctx, q.Scope = turn, readable.scope()
	}
	t, err := q.run(ctx, r)
	if err == nil {
		err = readable.recheck()
	}
	if err != nil {
		return err
	}
	out.begun = true // it is one object, not lines
	w.Header().Set("Content-Type", "application/json")
	return out.send(t)
}

func (q timelineQuery) run(ctx context.Context, r *request) (*api.Timeline, error) {
	t, complete := &api.Timeline{Entries: []api.TimelineEntry{}}, false
	var refused error
	err := r.api.runLogTool(ctx, &lineReader{each: func(text []byte) error {
		if refused = r.memory.reserve(2 * int64(len(text))); refused != nil {
			return refused
		}
		var line api.TimelineLine
		err := json.Unmarshal(text, &line)
		complete = t.AddLine(&line)
		return err
	}}, q.LogQuery)
	switch {
	case refused != nil:
		return nil, refused
	case complete || err == nil: // the command also fails if it finds no message, or damage
		return t, nil
	case context.Cause(ctx) == errSearchTurnOver:
		return nil, &failure{http.StatusServiceUnavailable, "busy", errSearchTurnOver.Error()}
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	}
	return nil, badRequest(err.Error())
}

// mergeTimelines names the groups that have not answered.
func mergeTimelines(r *request, all []answerFrom[api.Timeline]) (any, error) {
	t := &api.Timeline{Entries: []api.TimelineEntry{}}
	for group := range r.api.groupCount() {
		one := new(api.Timeline)
		one.Incomplete = "its leader did not answer in time"
		if i := slices.IndexFunc(all, func(a answerFrom[api.Timeline]) bool { return a.group == group }); i >= 0 {
			one = &all[i].body
		}
		t.AddGroup(group, one)
	}
	return t, nil
}
