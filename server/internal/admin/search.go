package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
)

const (
	defaultSearchLimit = 50
	maxSearchLimit     = 1000
)

// searchFlags are the query parameters that any user may pass on to 'millrace log search'. The other filters are for administrators.
var searchFlags = []string{"since", "from", "to", "partial", "selector", "publisher", "acked-by", "rejected-by", api.DecodeAsFlag, api.SchemaDataFlag, api.IncludeUndecodedFlag}

// searchMessages answers with the lines of 'millrace log search'. An administrator searches the whole log.
func searchMessages(r *request) (any, error) {
	if r.api.LogTool == nil {
		return nil, notFound
	}
	query, err := r.groupOfLog()
	if err != nil {
		return nil, err
	}
	text, admin := query.Get("text"), r.user.Has(access.TagAdministrator)
	if strings.TrimSpace(text) == "" && query.Get("selector")+query.Get("publisher")+query.Get("acked-by")+query.Get("rejected-by") == "" {
		return nil, badRequest("text is required")
	}
	limit, err := strconv.Atoi(cmp.Or(query.Get("limit"), strconv.Itoa(defaultSearchLimit)))
	if err != nil || limit < 1 || limit > maxSearchLimit {
		return nil, badRequest(fmt.Sprintf("limit must be a number from 1 to %d", maxSearchLimit))
	}
	parameters := url.Values{logquery.Argument: {text}}
	for name, values := range query {
		switch {
		case name == "text", name == "limit", !admin && (name == "vhost" || name == "queue"):
		case slices.Contains(searchFlags, name), admin && logquery.IsFilter(name):
			parameters[name] = values
		case logquery.IsFilter(name):
			return nil, badRequest(fmt.Sprintf("the parameter %q needs the administrator tag", name))
		default:
			return nil, badRequest(fmt.Sprintf("unknown parameter %.100q", name))
		}
	}
	q, err := parseQuery(logquery.Search, parameters)
	if err != nil {
		return nil, err
	}
	if q.Limit = uint64(limit); admin {
		q.Scope, q.Output.JSON, q.Output.Progress = logquery.WholeLog, true, true
		return toolOutput{q}, nil
	}
	q.Output.Rows = true
	return &restrictedSearch{query: q, vhosts: query["vhost"], names: query["queue"]}, nil
}

// restrictedSearch is the search of a user who is not an administrator. It covers the messages that the user could get with
// x-replay-from: those that were routed to an existing queue that the user may read. Its answer has no other queue's name, and no
// count or time that comes from other messages, except for the start of the history.
//
// It shares the turns and [readableQueues] with [logCommand], but not the output. A search has rows, so it can leave out a queue
// whose permission is withdrawn and go on. A command's output is already formatted, so the command must stop.
type restrictedSearch struct {
	query         *logquery.Query
	vhosts, names []string // the filters; empty is all

	readable readableQueues
	out      *lines
	found    int
}

// write implements list.
func (s *restrictedSearch) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	s.out = out
	ctx, release, err := r.api.takeSearchTurn(ctx)
	if err != nil {
		return err
	}
	defer release()
	if err := s.readable.find(ctx, r, s.vhosts, s.names); err != nil {
		return err
	}
	s.query.Scope = s.readable.scope(false)
	err = r.api.runLogTool(ctx, s.query, s.forward)
	switch {
	case err != nil && context.Cause(ctx) == errSearchTurnOver:
		s.out.tell(object{"kind": "error", "reason": errSearchTurnOver.Error()})
	case err == nil || ctx.Err() != nil:
		s.out.begin()
	case !s.out.begun: // the reader sends its first progress as soon as it has accepted the query
		return badRequest(err.Error())
	default:
		r.api.Logger.Warn("message search incomplete", "user", r.user.Name, "error", err)
		s.out.tell(object{"kind": "error", "reason": "part of the history could not be read; the broker's log has the details"})
	}
	return nil
}

// searchTurn is how long a restricted search may keep others waiting.
const searchTurn = 30 * time.Second

var errSearchTurnOver = errors.New("the search was stopped because other users are waiting to search; try again with a shorter time range")

// takeSearchTurn waits until no other restricted search runs. The returned context ends with errSearchTurnOver if the turn is used up while
// another search waits.
func (a *API) takeSearchTurn(ctx context.Context) (_ context.Context, release func(), err error) {
	a.waitingSearches.Add(1)
	defer a.waitingSearches.Add(-1)
	select {
	case a.restrictedSearches <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for turns := time.Tick(searchTurn); ctx.Err() == nil; {
			select {
			case <-ctx.Done():
			case <-turns:
				if a.waitingSearches.Load() > 0 {
					cancel(errSearchTurnOver)
				}
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		watcher.Wait()
		<-a.restrictedSearches
	}, nil
}

// forward sends the part of a frame that the user may see.
func (s *restrictedSearch) forward(f logquery.Frame) error {
	switch {
	case f.Progress != nil:
		return s.out.send(object{"kind": f.Progress.Kind, "percent": f.Progress.Percent})
	case f.Searched != nil:
		end := object{"kind": f.Searched.Kind, "found": s.found}
		if f.Searched.Next != 0 { // the record before the last result
			end["next"] = f.Searched.Next
		}
		if f.Searched.Gap != nil {
			end["history_gap"] = f.Searched.Gap
		}
		if f.Searched.Undecoded.Bodies > 0 && s.readable.recheck() == nil { // the reason may quote a message
			end["undecoded"] = f.Searched.Undecoded
		}
		if f.Searched.Unknown > 0 {
			end["unknown_outcomes"] = f.Searched.Unknown
		}
		return s.out.send(end)
	case f.Hit == nil:
		return nil
	}
	hit := *f.Hit
	hit.Queues, hit.QueueIDs = nil, nil
	for _, id := range f.Hit.QueueIDs { // a permission may have been withdrawn since the search began
		if q, ok := s.readable.queues[segment.QueueID(id)]; ok && q.stillReadable() {
			hit.VHost, hit.Queues = q.vhost, append(hit.Queues, q.name)
		}
	}
	if len(hit.Queues) == 0 {
		return nil
	}
	s.found++
	return s.out.send(hit)
}
