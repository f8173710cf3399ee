package admin

import (
	"cmp"
	"context"
	"encoding/json"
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
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
)

const (
	defaultSearchLimit = 50
	maxSearchLimit     = 1000
)

// searchFlags are the query parameters that any user may pass on to 'millrace log search'. The other filters are for administrators.
var searchFlags = []string{"since", "from", "to", "partial", "selector", "publisher", api.DecodeAsFlag, api.SchemaDataFlag, api.IncludeUndecodedFlag}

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
	if strings.TrimSpace(text) == "" && query.Get("selector")+query.Get("publisher") == "" {
		return nil, badRequest("text is required")
	}
	limit, err := strconv.Atoi(cmp.Or(query.Get("limit"), strconv.Itoa(defaultSearchLimit)))
	if err != nil || limit < 1 || limit > maxSearchLimit {
		return nil, badRequest(fmt.Sprintf("limit must be a number from 1 to %d", maxSearchLimit))
	}
	q := api.LogQuery{Command: "search", Flags: url.Values{"progress": {"true"}, "limit": {strconv.Itoa(limit)}}, Args: []string{text}}
	for name, values := range query {
		switch {
		case hasNUL(values):
			return nil, errNUL(name)
		case name == "text", name == "limit", !admin && (name == "vhost" || name == "queue"):
		case slices.Contains(searchFlags, name), admin && slices.Contains(api.LogFilters, name):
			q.Flags[name] = values
		case slices.Contains(api.LogFilters, name):
			return nil, badRequest(fmt.Sprintf("the parameter %q needs the administrator tag", name))
		default:
			return nil, badRequest(fmt.Sprintf("unknown parameter %.100q", name))
		}
	}
	if admin {
		q.Scope = wholeLog
		return toolOutput{q}, nil
	}
	return &restrictedSearch{query: q, vhosts: query["vhost"], names: query["queue"]}, nil
}

// hasNUL reports whether a parameter cannot be passed on a command line.
func hasNUL(values []string) bool {
	return slices.ContainsFunc(values, func(v string) bool { return strings.ContainsRune(v, 0) })
}

func errNUL(parameter string) error {
	return badRequest(fmt.Sprintf("%.100q must not contain a NUL character", parameter))
}

// restrictedSearch is the search of a user who is not an administrator. It covers the messages that the user could get with
// x-replay-from: those that were routed to an existing queue that the user may read. Its answer has no other queue's name, and no
// count or time that comes from other messages, except for the start of the history.
//
// It shares the turns and [readableQueues] with [logCommand], but not the output. A search has JSON lines, so it can leave out a queue
// whose permission is withdrawn and go on. A command's output is already formatted, so the command must stop.
type restrictedSearch struct {
	query         api.LogQuery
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
	s.query.Scope = s.readable.scope()
	err = r.api.runLogTool(ctx, &lineReader{each: s.forward}, s.query)
	switch {
	case err != nil && context.Cause(ctx) == errSearchTurnOver:
		s.out.tell(object{"kind": "error", "reason": errSearchTurnOver.Error()})
	case err == nil || ctx.Err() != nil:
		s.out.begin()
	case !s.out.begun: // the command prints its first progress line as soon as it has accepted its flags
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

// forward sends the part of a line of the command that the user may see.
func (s *restrictedSearch) forward(text []byte) error {
	var line api.LogLine
	if err := json.Unmarshal(text, &line); err != nil {
		return err
	}
	switch line.Kind {
	case "progress":
		return s.out.send(object{"kind": line.Kind, "percent": line.Percent})
	case "end":
		end := object{"kind": line.Kind, "found": s.found}
		if line.Next != 0 { // the record before the last result
			end["next"] = line.Next
		}
		if line.Gap != nil {
			end["history_gap"] = line.Gap
		}
		if line.Undecoded.Bodies > 0 && s.readable.recheck() == nil { // the reason may quote a message
			end["undecoded"] = line.Undecoded
		}
		return s.out.send(end)
	}
	var vhost string
	var names []string
	for _, id := range line.QueueIDs { // a permission may have been withdrawn since the search began
		if q, ok := s.readable.queues[segment.QueueID(id)]; ok && q.stillReadable() {
			vhost, names = q.vhost, append(names, q.name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(text, &fields); err != nil {
		return err
	}
	delete(fields, "queue_ids")
	fields["vhost"], _ = json.Marshal(vhost) // strings always encode
	fields["queues"], _ = json.Marshal(names)
	s.found++
	return s.out.send(fields)
}
