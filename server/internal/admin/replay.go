package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
)

// replay publishes messages again: those that match a filter, or those that a queue held at some time. It runs as long as
// its request, and reports its progress.
type replay struct {
	plan   *logquery.Query // chooses the messages and their order
	queue  string          // whose messages are replayed; empty for a search
	source string          // names the queue in the audit trail
	to     destination
	after  replayPlace // an earlier request has dealt with the messages up to this one; zero for none
	rate   int64       // messages per second; 0 is unlimited
	dryRun bool
}

const (
	// shownFirst is how many of the messages a dry run shows.
	shownFirst = 5
	// replayedAtOnce is how many messages are published between two checks of the pace and the alarms.
	replayedAtOnce = 100
	// reportEvery is how often a waiting replay reports its progress, and checks whether publishers are still blocked.
	reportEvery = time.Second
)

func replayMessages(r *request) (any, error) {
	if r.api.LogTool == nil {
		return nil, notFound
	}
	h, err := r.host()
	if err != nil {
		return nil, err
	}
	created, err := past.History{Log: r.api.Broker.Log(), Host: h, Stop: r.Context().Done()}.Created()
	if err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	p := replay{rate: b.number("rate", 0), dryRun: b.flag("dry_run", false)}
	selected := b.selection("select")
	queue := cmp.Or(b.text("queue"), selected.Get("queue"))
	if p.source = cmp.Or(queue, "history"); queue != "" && !b.has("to_queue") && !b.has("to_exchange") && !b.has("to_origin") {
		b.fields["to_queue"] = queue
	}
	if b.has("after") && !p.after.parse(b.text("after")) {
		b.wrong("after", "that of an earlier answer")
	}
	if p.to, err = r.destination(b); err != nil {
		return nil, err
	}
	missing := b.flag("missing", false)
	flags := url.Values{"vhost": {r.names["vhost"]}}
	if b.has("queue") {
		p.queue = b.text("queue")
		maps.Copy(flags, url.Values{"queue": {p.queue}, "held": {"true"}})
		if at := b.text("at"); at != "" {
			flags.Set("at", at)
		}
	} else {
		maps.Copy(flags, selected)
		r.warnings = selector.Doubts(flags.Get("selector"))
	}
	if p.plan, err = parseQuery(logquery.Plan, flags); err != nil {
		return nil, err
	}
	p.plan.Scope = logquery.WholeLog
	p.plan.Replay = logquery.Replay{ToQueue: p.to.Queue, ToOrigin: p.to.origin, Missing: missing, Created: uint64(created)}
	if p.dryRun {
		p.plan.Top = shownFirst
	}
	switch {
	case b.fault != nil:
		return nil, b.fault
	case b.has("queue") == b.has("select"):
		return nil, badRequest("specify either queue or select")
	case missing && !b.has("to_queue"):
		return nil, badRequest("missing requires to_queue: it skips the messages that are already in that queue")
	case missing && b.has("after"):
		return nil, badRequest("specify only one of missing and after")
	case p.rate < 0:
		return nil, badRequest("rate must not be negative")
	}
	return p, p.mayRead(r.permits(h.Name))
}

// mayRead refuses to replay a queue that the user may not read. A search needs only the tag, like the log views.
func (p *replay) mayRead(permits *access.Cache) error {
	if p.queue == "" {
		return nil
	}
	return permits.Check(access.Read, access.Queue(p.queue))
}

// selection converts an object of filters to the parameters of a query.
func (b *body) selection(name string) url.Values {
	if !b.has(name) {
		return nil
	}
	fields, ok := b.fields[name].(object)
	if !ok {
		b.wrong(name, "an object")
	}
	of, flags := &body{fields: fields}, url.Values{}
	for flag := range fields {
		if flag == "vhost" || flag == "kind" || !logquery.IsFilter(flag) {
			of.fault = badRequest(fmt.Sprintf("%s has no field %.100q", name, flag))
		}
		if value := of.text(flag); value != "" {
			flags.Set(flag, value)
		}
	}
	b.fail(of.fault)
	return flags
}

// write implements list. A dry run sends the first messages and a line with the totals. A real run sends the totals, and then a
// progress line after each batch.
func (p replay) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	plan := replayPlan{found: replayFound{Kind: "found"}, skipTo: p.after}
	if err := r.api.runLogTool(ctx, p.plan, plan.read); err != nil {
		return queryFailure(ctx, err)
	}
	if plan.skipTo != (replayPlace{}) {
		return badRequest(fmt.Sprintf("after: the selection has no message %s", p.after))
	}
	_, _ = out.Write(plan.shown)
	out.tell(plan.found)
	if p.dryRun {
		return nil
	}
	n := replayed{Kind: "replayed", After: p.after.String()}
	if err := p.publish(ctx, r, &plan, &n, out); err != nil && ctx.Err() == nil {
		reason := fmt.Sprintf("%v; %d of %s arrived", r.api.failureOf(r, err).reason, n.Arrived, units.Count(plan.found.Messages, "message"))
		out.tell(object{"kind": "error", "reason": reason})
	}
	return nil
}

// replayed is a progress line.
type replayed struct {
	Kind     string `json:"kind"`           // replayed
	Messages int    `json:"messages"`       // that have been published
	Unrouted int    `json:"unrouted"`       // of those, the unroutable ones
	Gone     int    `json:"gone"`           // removed from the log since they were found
	Arrived  int    `json:"arrived"`        // Messages less Unrouted
	After    string `json:"after,omitzero"` // the last message that was dealt with; a request with this field sends the rest
	Done     bool   `json:"done"`
	Complete bool   `json:"complete"` // it is done, the history had all messages, and all have arrived
}

// publish sends the messages at the requested rate. It waits while publishers are blocked.
func (p *replay) publish(ctx context.Context, r *request, plan *replayPlan, n *replayed, out *lines) error {
	atOnce := replayedAtOnce
	if p.rate > 0 {
		atOnce = max(1, min(atOnce, int(p.rate/10)))
	}
	return r.connected(func(c *connection) error {
		address, err := r.addresser(c, &p.to)
		if err != nil {
			return err
		}
		defer address.close()
		c.BeginReplay(p.source)
		due := time.Now()
		var fragment *cold.Fragment
		for {
			if o, ok := plan.takeFragment(); ok {
				if fragment, err = r.api.Broker.Tier.Fetch(ctx, o); err != nil {
					out.tell(n)
					return badRequest("the cold part of the stream cannot be read: " + err.Error())
				}
			}
			lsns, offsets, dueTimes := plan.take(atOnce, r.api.Broker.Now())
			taken := len(lsns)
			if taken == 0 {
				n.Done, n.After, n.Complete = true, "", n.Unrouted+n.Gone == 0 && plan.found.Gap == nil
				c.EndReplay()
				out.tell(n)
				return nil
			}
			for r.api.Broker.Alarms().Active() != 0 {
				if !chans.Sleep(ctx, reportEvery) {
					return ctx.Err()
				}
				out.tell(n) // keeps the response alive
			}
			if err := cmp.Or(p.mayRead(c.Permits), c.Rights.MayStay()); err != nil {
				return err
			}
			err := c.republish(address, fragment, lsns, offsets, dueTimes, n)
			if err != nil || len(plan.steps) > 0 { // otherwise the last line follows
				out.tell(n)
			}
			if err != nil {
				return err
			}
			if p.rate == 0 {
				due = time.Time{}
			} else if due = due.Add(time.Duration(taken) * time.Second / time.Duration(p.rate)); time.Since(due) > 0 {
				due = time.Now() // nothing is sent faster to catch up
			}
			if wait := time.Until(due); ctx.Err() != nil || wait > 0 && !chans.Sleep(ctx, wait) {
				return ctx.Err()
			}
		}
	})
}

// republish sends messages of the log or of a fragment, which may be nil, and counts them in n. A full queue is an error.
func (c *connection) republish(to *addresser, f *cold.Fragment, lsns []segment.LSN, offsets []uint64, dueTimes map[segment.LSN]int64, n *replayed) error {
	result, err := c.session.Replay(f, lsns, offsets, func(m *message.Message) (broker.Address, bool) {
		m.Due = dueTimes[m.Link.Original]
		return to.of(m)
	})
	n.Messages += result.Moved + result.Unrouted
	n.Arrived += result.Moved
	n.Unrouted += result.Unrouted
	n.Gone += result.Gone
	if last := result.Moved + result.Unrouted + result.Gone - 1; last >= 0 && to.err == nil {
		n.After = replayPlace{lsns[last], offsets[last]}.String()
	}
	if err == nil && len(result.Full) > 0 {
		return badRequest(fmt.Sprintf("queue %q is full", result.Full[0]))
	}
	return cmp.Or(err, to.err)
}
