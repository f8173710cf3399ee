package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// waitStates names the reasons for which a message waits.
var waitStates = map[string]broker.WaitState{"scheduled": broker.Scheduled, "retrying": broker.Retrying, "parked": broker.Parked}

// defaultWaiting is how many waiting messages a request lists unless it gives a count.
const defaultWaiting = 100

// waitingQuery checks what a request selects. states is a comma-separated list; empty means all.
func waitingQuery(states string, ids, records []string) (q broker.WaitingQuery, err error) {
	switch {
	case len(ids) > 0 && len(records) > 0:
		return q, badRequest("specify either message ids or records, not both")
	case len(ids)+len(records) > maxGot:
		return q, badRequest(fmt.Sprintf("a request may name at most %d messages", maxGot))
	case states == "":
		states = "scheduled,retrying,parked"
	}
	for name := range strings.SplitSeq(states, ",") {
		state, ok := waitStates[name]
		if !ok {
			return q, badRequest(fmt.Sprintf("state must be scheduled, retrying or parked, not %.100q", name))
		}
		q.States |= state
	}
	for _, id := range ids {
		if id == "" || len(id) > 255 {
			return q, badRequest("a message id must have from 1 to 255 bytes")
		}
	}
	q.MessageIDs = ids
	for _, text := range records {
		n, err := strconv.ParseUint(text, 10, 63)
		if err != nil || n == 0 {
			return q, badRequest(fmt.Sprintf("%.100q is not a record number", text))
		}
		q.Records = append(q.Records, segment.LSN(n))
	}
	return q, nil
}

// mayReadQueue fails unless the queue in the path exists and the user may read it.
func (r *request) mayReadQueue() error {
	if _, err := r.queue(); err != nil {
		return err
	}
	return r.mayUse(access.Read, access.Queue(r.names["queue"]))
}

// waitingList is an answer that lists waiting messages, with the fields that a get gives them.
type waitingList struct {
	fetch
	query broker.WaitingQuery
}

func listWaiting(r *request) (any, error) {
	if err := r.mayReadQueue(); err != nil {
		return nil, err
	}
	given := r.URL.Query()
	query, err := waitingQuery(strings.Join(given["state"], ","), given["message_id"], given["record"])
	after, badAfter := wholeNumber(given, "after", 0)
	count, badCount := wholeNumber(given, "count", defaultWaiting)
	truncate, badTruncate := truncation(given, -1)
	formats, badFormat := r.formats(given.Get)
	if err := cmp.Or(err, badAfter, badCount, badTruncate, badFormat); err != nil {
		return nil, err
	}
	if count < 1 || count > maxGot {
		return nil, badRequest(fmt.Sprintf("count must be from 1 to %d, not %d", maxGot, count))
	}
	query.After = segment.LSN(after)
	return &waitingList{fetch{count: int(count), truncate: truncate, formats: formats, r: r}, query}, r.memory.reserve(streamCost + count*entryCost)
}

// wholeNumber reads a query parameter that must not be negative.
func wholeNumber(query url.Values, name string, missing int64) (int64, error) {
	if !query.Has(name) {
		return missing, nil
	}
	n, err := strconv.ParseUint(query.Get(name), 10, 63)
	if err != nil {
		return 0, badRequest(fmt.Sprintf("%s must be a whole number, not %.100q", name, query.Get(name)))
	}
	return int64(n), nil
}

// write implements list.
func (l *waitingList) write(w http.ResponseWriter, r *request) error {
	return l.writeArray(w, func(c *connection) error {
		found, err := c.ListWaiting(r.Context(), r.names["queue"], l.query, l.count)
		if err != nil {
			return err
		}
		records := make([]segment.LSN, len(found))
		for i := range found {
			records[i] = found[i].LSN
		}
		for i, m := range found {
			if more, err := l.show(c, records[i:], waitingFields(m)); !more {
				return err
			}
		}
		return nil
	})
}

func waitingFields(m broker.WaitingMessage) object {
	w := api.WaitingMessage{Record: uint64(m.LSN), Retries: m.Attempts, Due: timeText(m.Until)}
	for name, state := range waitStates {
		if state == m.State {
			w.State = name
		}
	}
	if m.State == broker.Parked {
		w.ParkedAt, w.Due = w.Due, ""
	}
	return objectOf(w)
}

// waitingChanger is a connection, or its dry run.
type waitingChanger interface {
	ReleaseWaiting(context.Context, string, broker.WaitingQuery) (int, error)
	DropWaiting(context.Context, string, broker.WaitingQuery) (int, error)
}

// waitingChange is what a release or a cancel does.
type waitingChange struct {
	command, outcome string
	kind             api.StepKind
	apply            func(waitingChanger, context.Context, string, broker.WaitingQuery) (int, error)
}

func releaseWaiting(r *request, p *plan.Plan) error {
	p.LimitUndo(api.NoUndo, "A release cannot be undone.")
	return r.changeWaiting(p, waitingChange{"Release", api.Released, api.Sends, waitingChanger.ReleaseWaiting})
}

func cancelWaiting(r *request, p *plan.Plan) error {
	r.undoOfMessages(p, true)
	return r.changeWaiting(p, waitingChange{"Cancel", api.Cancelled, api.Loses, waitingChanger.DropWaiting})
}

// readWaiting returns the messages that the body selects. The body must ask for all of them explicitly, so that a misspelt field or an empty
// list selects none.
func (r *request) readWaiting(p *plan.Plan) (b *body, query broker.WaitingQuery, err error) {
	if err := r.mayReadQueue(); err != nil {
		return nil, query, err
	}
	if b, err = r.body(); err != nil {
		return nil, query, err
	}
	ids, records, all := b.list("message_ids"), b.list("records"), b.flag("all", false)
	query, err = waitingQuery(b.text("state"), ids, records)
	b.fail(r.noteDryRun(p, r.isDryRun(b)))
	query.UpTo, r.warnings = min(b.record("up_to", math.MaxInt64), p.UpTo), b.ignored("message_ids", "records", "all", "state", "up_to", "dry_run")
	if err = cmp.Or(b.fault, err); err == nil && all == (len(ids)+len(records) > 0) {
		err = badRequest("specify exactly one of message_ids, records and all")
	}
	query.Progress = func(n int) { r.progress("%s selected", units.Count(n, "message")) }
	return b, query, err
}

func (r *request) changeWaiting(p *plan.Plan, change waitingChange) error {
	b, query, err := r.readWaiting(p)
	if err != nil {
		return err
	}
	q, err := r.queue()
	if err != nil {
		return err
	}
	p.Title, p.Filters = fmt.Sprintf("%s waiting messages of queue %q", change.command, q.Name), b.filters("message_ids", "records", "up_to")
	if b.text("state") != "" {
		p.Filters = append(p.Filters, b.filters("state")...)
	}
	return r.connected(func(c *connection) error {
		o := observe(c, p)
		var by waitingChanger = c.Connection
		if p.DryRun {
			by = o.dry
		}
		n, err := change.apply(by, r.Context(), q.Name, query)
		if err != nil && (p.DryRun || n == 0) {
			return err
		}
		if n > 0 && !p.DryRun {
			r.api.Logger.Info("waiting messages "+change.outcome, "count", n, "vhost", r.names["vhost"], "queue", q.Name, "user", r.user.Name)
		}
		p.Add(r.messageStep(change.kind, n, change.outcome, q.Name, fmt.Sprint(q.ID)))
		r.addSideEffects(p, o.effects())
		if change.kind == api.Loses {
			r.offerUndo(p, o)
		}
		r.leave(p, o.unplanned(), leftInPlace, broker.Unplanned)
		if query.Progress = nil; err != nil {
			left, _ := broker.NewDryRun(c.Connection).DropWaiting(context.WithoutCancel(r.Context()), q.Name, query) // err says more
			r.leave(p, left-o.unplanned(), leftInPlace, endedEarly)
		} else if p.DryRun && r.stage != 0 && n > 0 {
			first, _ := c.ListWaiting(r.Context(), q.Name, query, plan.MaxSamples) // the plan holds without them
			for _, m := range first {
				r.sampleMessage(p, q.Name, m.LSN, 0)
			}
		}
		r.offerRest(p, b, object{"up_to": query.UpTo})
		answer := objectOf(forecastOf(o.dry, query.UpTo))
		answer[change.outcome] = n
		return cmp.Or(err, p.SetAnswer(answer))
	})
}
