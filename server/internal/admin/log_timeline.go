package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
)

// timelineParameters are flags of 'millrace log explain', with underscores.
var timelineParameters = []string{"correlation_id", "trace_id", "since", "from", "to"}

// timelineQuery is a response with the [api.Timeline] of one group. A user who is not an administrator gets the messages that a
// [restrictedSearch] would find.
type timelineQuery struct{ *logquery.Query }

func showTimeline(r *request) (any, error) {
	if r.api.LogTool == nil {
		return nil, notFound
	}
	query, parameters := r.URL.Query(), url.Values{"rows": {"true"}}
	if len(query["correlation_id"])+len(query["trace_id"]) != 1 {
		return nil, badRequest("give either correlation_id or trace_id")
	}
	for name, values := range query {
		if !slices.Contains(timelineParameters, name) {
			return nil, badRequest(fmt.Sprintf("unknown parameter %.100q", name))
		}
		parameters[strings.ReplaceAll(name, "_", "-")] = values
	}
	q, err := parseQuery(logquery.Explain, parameters)
	return timelineQuery{q}, err
}

// write implements list.
func (q timelineQuery) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	var readable readableQueues
	if r.user.MayAdminister() {
		q.Scope = logquery.WholeLog
	} else {
		turn, release, err := r.api.takeSearchTurn(ctx)
		if err != nil {
			return err
		}
		defer release()
		if err := readable.find(turn, r, nil, nil); err != nil {
			return err
		}
		ctx, q.Scope = turn, readable.scope(false)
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

func (q timelineQuery) run(ctx context.Context, r *request) (t *api.Timeline, err error) {
	err = r.api.runLogTool(ctx, q.Query, func(f logquery.Frame) error {
		if f.Timeline == nil {
			return nil
		}
		t = f.Timeline
		return r.memory.reserve(int64(len(t.Entries)) * timelineEntryCost)
	})
	if t != nil && errors.Is(err, logquery.Faults) { // the timeline says so
		err = nil
	}
	return t, queryFailure(ctx, err)
}

// timelineEntryCost is about the memory of an entry and its JSON.
const timelineEntryCost = 1 << 10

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
