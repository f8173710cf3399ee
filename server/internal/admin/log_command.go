package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/server/internal/access"
)

const (
	// Each 'tail --follow' and 'replay --follow' is a process that lasts. The limits are for one group, and leave room for administrators.
	maxTails         = 32
	maxTenantTails   = 16
	maxTailsOfTenant = 4

	// commandWrites is how long a caller may pause reading, as a pager does.
	commandWrites = time.Minute
)

// showLogGroups tells a remote log command which groups to ask.
func showLogGroups(r *request) (any, error) {
	g := api.LogGroups{Count: r.api.groupCount(), VHosts: make(map[string]int), Shards: make(map[string][]int)}
	admin, used := r.user.MayAdminister(), make(map[int]bool)
	for v := range r.api.Broker.Access().VHosts() {
		if admin || r.mayEnter(v.Name) {
			g.VHosts[v.Name], used[v.Group] = v.Group, true
			for _, group := range v.Shards {
				g.Shards[v.Name], used[group] = v.Shards, true
			}
		}
	}
	for group := range g.Count {
		if admin || used[group] || len(used) == 0 && group == r.api.Group {
			g.Groups = append(g.Groups, group)
		}
	}
	return g, nil
}

// showAMQPPorts lets a local replay find its broker. Package server also takes its success as the permission to open a WebSocket.
func showAMQPPorts(r *request) (any, error) {
	ports := api.AMQPPorts{Addresses: []string{}}
	for _, l := range r.api.Listeners() {
		if l.Protocol == "amqp" {
			ports.Addresses = append(ports.Addresses, l.Address.String())
		}
	}
	return ports, nil
}

// logCommand is a response with the frames of a query.
type logCommand struct{ query *logquery.Query }

func callLogCommand(r *request) (any, error) {
	view, admin := logquery.View(r.names["command"]), r.user.MayAdminister()
	wholeLog := view == logquery.Audit || view.ShowsState()
	if !view.TakesScope() && !wholeLog || r.api.LogTool == nil {
		return nil, notFound
	}
	if wholeLog && !admin {
		return nil, r.check(administrator)
	}
	parameters, err := r.groupOfLog()
	if err != nil {
		return nil, err
	}
	for _, flag := range []string{"where", "body-regexp"} { // their cost has no bound
		if !admin && parameters.Has(flag) {
			return nil, badRequest(fmt.Sprintf("--%s needs the administrator tag; use --selector", flag))
		}
	}
	q, err := parseQuery(view, parameters)
	if err != nil {
		return nil, err
	}
	return &logCommand{q}, nil
}

// write implements list. A reader that is killed sends no last frame, which tells the caller that the output is incomplete.
func (c *logCommand) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	out.timeout = commandWrites
	ctx, release, err := c.admit(ctx, r)
	if err != nil {
		return err
	}
	defer release()
	var readable readableQueues
	if r.user.MayAdminister() {
		c.query.Scope = logquery.WholeLog
	} else {
		if err := readable.find(ctx, r, r.URL.Query()["vhost"], nil); err != nil {
			return err
		}
		c.query.Scope = readable.scope(c.showsPresentContents())
	}
	var stopped error
	err = r.api.runLogTool(ctx, c.query, func(f logquery.Frame) error {
		if stopped = readable.recheck(); stopped == nil && c.query.FollowsLog() && r.api.Cluster != nil {
			stopped = r.api.Broker.AwaitAllSafe() // the tail may resume at the next leader, which gives the numbers of unsafe records to others
		}
		if stopped == nil {
			stopped = out.send(f)
		}
		return stopped
	})
	switch cause := cmp.Or(stopped, context.Cause(ctx)); {
	case cause == errRevoked:
		if checked, ok := w.(*response); ok { // it may refuse all writes now, and the caller would take that for a change of leader
			out.w, out.control = checked.ResponseWriter, http.NewResponseController(checked.ResponseWriter)
			checked.begun = true
		}
		out.tell(logquery.Frame{End: logquery.Failed, Reason: fmt.Sprint(errRevoked.reason)})
	case cause == errSearchTurnOver:
		out.tell(logquery.EndOf(cause))
	case cause != nil, errors.Is(err, logquery.CutOff) && out.begun:
	case errors.Is(err, logquery.CutOff):
		return badRequest(err.Error())
	case errors.Is(err, logquery.Faults): // the warnings have said why
		out.tell(logquery.Frame{End: logquery.Faults})
	default:
		out.tell(logquery.EndOf(err))
	}
	return nil
}

// showsPresentContents reports whether the query shows only messages that are still in a queue. Any reader of the queue may have those,
// however old they are.
func (c *logCommand) showsPresentContents() bool {
	return c.query.Held && c.query.At == "" && c.query.To == ""
}

// admit applies the limits for tails, and for users who are not administrators.
func (c *logCommand) admit(ctx context.Context, r *request) (_ context.Context, release func(), err error) {
	switch err = r.memory.reserve(streamCost); {
	case err != nil:
	case c.query.FollowsLog():
		release, err = r.api.tails.enter(&r.user)
	case r.user.MayAdminister():
		release = func() {}
	default:
		return r.api.takeSearchTurn(ctx)
	}
	return ctx, release, err
}

// tails counts the commands that follow the log.
type tails struct {
	mu    sync.Mutex
	users []access.Identity // one for each command
}

func (t *tails) enter(user *access.Login) (leave func(), err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	id, own := user.Identity(), 0
	for _, other := range t.users {
		if other == id {
			own++
		}
	}
	if len(t.users) >= maxTails || !user.MayAdminister() && (len(t.users) >= maxTenantTails || own >= maxTailsOfTenant) {
		return nil, &failure{http.StatusTooManyRequests, "too_many_requests", "too many commands are following the log; stop one, or try again later"}
	}
	t.users = append(t.users, id)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		i := slices.Index(t.users, id)
		t.users = slices.Delete(t.users, i, i+1)
	}, nil
}
