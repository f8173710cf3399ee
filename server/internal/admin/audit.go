package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/access"
)

const (
	auditPageLength = 100
	maxAuditDetail  = 1000 // characters
)

// auditPage is a response with the newest changes of 'millrace audit' that match a filter. Users who are not administrators get only
// their own changes, in the virtual hosts and queues that they may still read.
type auditPage struct {
	query           *logquery.Query
	by, vhost, name string // empty is any
	before          uint64

	r       *request
	changes []api.AuditChange // oldest first; one more than a page shows that there are older ones
}

func showAudit(r *request) (any, error) {
	if r.api.LogTool == nil {
		return nil, notFound
	}
	query, err := r.groupOfLog()
	if err != nil {
		return nil, err
	}
	for name := range query {
		if !slices.Contains([]string{"since", "before", "by", "vhost", "name"}, name) {
			return nil, badRequest(fmt.Sprintf("unknown parameter %.100q", name))
		}
	}
	q, err := parseQuery(logquery.Audit, url.Values{"since": query["since"]})
	if err != nil {
		return nil, err
	}
	q.Scope, q.Output.Rows = logquery.WholeLog, true
	before, err := wholeNumber(query, "before", math.MaxInt64)
	return &auditPage{
		query: q,
		by:    query.Get("by"), vhost: query.Get("vhost"), name: query.Get("name"), before: uint64(before), r: r,
	}, cmp.Or(err, r.memory.reserve(streamCost))
}

// write implements list. It answers in one line, because the scan may outlast the deadline of an ordinary request.
func (p *auditPage) write(w http.ResponseWriter, r *request) (err error) {
	ctx, out, end := r.streamLines(w)
	defer end()
	if !r.user.MayAdminister() {
		var release func()
		if ctx, release, err = r.api.takeSearchTurn(ctx); err != nil {
			return err
		}
		defer release()
	}
	answer := api.Audit{Changes: []api.AuditChange{}}
	err = r.api.runLogTool(ctx, p.query, func(f logquery.Frame) error {
		if f.Warning != nil {
			answer.Gap = answer.Gap.Later(f.Warning.Gap)
		} else if f.Change != nil {
			p.add(f.Change)
		}
		return nil
	})
	if err != nil {
		return p.failure(cmp.Or(context.Cause(ctx), err))
	}
	answer.More = len(p.changes) > auditPageLength
	for _, c := range slices.Backward(p.changes) {
		if len(answer.Changes) < auditPageLength && p.maySee(&c) { // a permission may have been withdrawn during the scan
			answer.Changes = append(answer.Changes, c)
		}
	}
	return out.send(answer)
}

// failure hides the query's error from ordinary users, because it may name files and other users' objects.
func (p *auditPage) failure(err error) error {
	if p.r.user.MayAdminister() || err == errSearchTurnOver || err == context.Canceled || errors.Is(err, logquery.Usage) {
		return badRequest(err.Error())
	}
	p.r.api.Logger.Warn("audit trail incomplete", "user", p.r.user.Name, "error", err)
	return badRequest("part of the audit trail could not be read; the broker's log has the details")
}

// add takes the next change of the trail.
func (p *auditPage) add(c *api.AuditChange) {
	p.markUndone(c)
	for i := range c.Parts {
		p.markUndone(&c.Parts[i])
	}
	if user := &p.r.user; !user.MayAdminister() {
		switch {
		case c.Operation == schema.DeleteUser && c.Object == user.Name:
			p.changes = nil
		case c.Operation == schema.DeleteVHost:
			p.changes = slices.DeleteFunc(p.changes, func(old api.AuditChange) bool { return old.VHost == c.Object })
		}
	}
	matches := func(wanted, value string) bool { return wanted == "" || wanted == value }
	isWanted := func(c api.AuditChange) bool {
		return matches(p.vhost, c.VHost) && matches(p.name, c.Object) && p.maySee(&c)
	}
	if c.By == "" || c.LSN >= p.before || !matches(p.by, c.By) {
		return
	}
	if c.Parts = slices.DeleteFunc(c.Parts, func(part api.AuditChange) bool { return !isWanted(part) }); isWanted(*c) || len(c.Parts) > 0 && p.maySee(c) {
		c.Parts = append([]api.AuditChange(nil), c.Parts[:min(len(c.Parts), auditPageLength)]...)
		p.prepare(c)
		p.changes = append(p.changes[max(len(p.changes)-auditPageLength, 0):], *c)
	}
}

// prepare fits a change and its parts to the page and its user.
func (p *auditPage) prepare(c *api.AuditChange) {
	c.Detail = fmt.Sprintf("%.*s", maxAuditDetail, c.Detail)
	if !p.r.user.MayAdminister() {
		c.From = "" // the trail has only names, and a user of another back end may have the same one
	}
	if c.Undo != nil && c.Undo.Path == api.UndoOf(c.VHost, 0).Path {
		c.Undo.Path = api.UndoOf(p.r.shardName(c.VHost), 0).Path
	}
	for i := range c.Parts {
		p.prepare(&c.Parts[i])
	}
}

// markUndone marks the changes that a later one has undone.
func (p *auditPage) markUndone(later *api.AuditChange) {
	if later.Undoes[0] == 0 {
		return
	}
	for i := range p.changes {
		c := &p.changes[i]
		c.Undone = c.Undone || undoes(later, c)
		for j := range c.Parts {
			c.Parts[j].Undone = c.Parts[j].Undone || c.Undone || undoes(later, &c.Parts[j])
		}
	}
}

func (p *auditPage) maySee(c *api.AuditChange) bool {
	switch r := p.r; {
	case r.user.MayAdminister():
		return true
	case c.By != r.user.Name || c.VHost == "" || !r.mayEnter(c.VHost):
		return false
	case strings.HasPrefix(c.Operation, "queue."), strings.HasPrefix(c.Operation, "waiting."):
		return r.permits(c.VHost).Check(access.Read, access.Queue(c.Object)) == nil
	}
	return true
}

// undoes reports whether a restore has undone a change. The records of a series are its settlements, which follow the note of a move,
// retry or discard and precede that of a cancellation.
func undoes(restore, c *api.AuditChange) bool {
	first, last := restore.Undoes[0], restore.Undoes[1]
	if first == c.LSN || restore.VHost != c.VHost || restore.Object != c.Object {
		return first == c.LSN
	}
	switch c.Operation {
	case string(schema.Retried), string(schema.Discarded), string(schema.Moved):
		// The record that names the mover as a consumer may lie between. Older versions made one series of successive moves.
		return c.LSN < last && first <= c.LSN+2 && (c.LSN < first || c.Operation == string(schema.Moved))
	case schema.CancelWaiting:
		return c.LSN == last+1
	}
	return false
}
