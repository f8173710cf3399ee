package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"runtime"
	"slices"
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
	"github.com/millrace-mq/millrace/server/internal/rules/triage"
	"github.com/millrace-mq/millrace/wal"
)

// replay publishes messages again: those that match a filter, or those that a queue held at some time. It runs as long as
// its request, and reports its progress.
type replay struct {
	body   *body
	query  *logquery.Query // chooses the messages and their order
	queue  string          // whose messages are replayed; empty for a search
	source string          // names the queue in the audit trail
	to     destination
	after  replayPlace // an earlier request has dealt with the messages up to this one; zero for none
	begun  replayStart // zero unless this request continues a plan or an earlier request
	rate   int64       // messages per second; 0 is unlimited
	dryRun bool
}

// replayStart is the moment at which a replay was planned. The replay leaves out later messages, and those that were sent since.
type replayStart struct {
	record segment.LSN
	time   int64 // in ms; relative times count from here
}

func (s replayStart) String() string { return fmt.Sprintf("%d.%d", s.record, s.time) }

// parse reverses String, and reports whether it could.
func (s *replayStart) parse(text string) bool {
	_, _ = fmt.Sscanf(text, "%d.%d", &s.record, &s.time) // the comparison finds all mistakes
	return s.String() == text && s.record > 0
}

const (
	// shownFirst is how many of the messages a dry run shows.
	shownFirst = 5
	// replayedAtOnce is how many messages are published between two checks of the pace and the alarms.
	replayedAtOnce = 100
	// reportEvery is how often a waiting replay reports its progress, and checks whether publishers are still blocked.
	reportEvery = time.Second
)

func replayMessages(r *request) (any, error) { return r.readReplay() }

func (r *request) readReplay() (*replay, error) {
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
	p := &replay{body: b, rate: b.number("rate", 0), dryRun: b.flag("dry_run", false)}
	selected := r.selectionInHost(b)
	queue := cmp.Or(b.text("queue"), selected.Get("queue"))
	if p.source = cmp.Or(queue, "history"); queue != "" && !b.has("to_queue") && !b.has("to_exchange") && !b.has("to_origin") {
		b.fields["to_queue"] = queue
	}
	if b.has("after") && !p.after.parse(b.text("after")) {
		b.wrong("after", "that of an earlier answer")
	}
	if b.has("resumes") && !p.begun.parse(b.text("resumes")) {
		b.wrong("resumes", "that of an earlier result")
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
	if p.query, err = parseQuery(logquery.Plan, flags); err != nil {
		return nil, err
	}
	p.query.Scope = logquery.WholeLog
	p.query.Replay = logquery.Replay{ToQueue: p.to.Queue, ToOrigin: p.to.origin, Missing: missing, Created: uint64(created)}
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

// selectionInHost reads the field select, which may name only the path's virtual host.
func (r *request) selectionInHost(b *body) url.Values {
	filters := b.nested("select")
	if named := filters.text("vhost"); named != "" && named != r.names["vhost"] && named != r.place {
		b.fail(badRequest(fmt.Sprintf("select has vhost %.255q, but the path has %q", named, r.names["vhost"])))
	}
	b.fail(filters.fault)
	delete(filters.fields, "vhost")
	return b.selection("select")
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
func (p *replay) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	if p.dryRun {
		p.query.Top = shownFirst
	}
	list, err := p.find(ctx, r)
	if err != nil {
		return err
	}
	_, _ = out.Write(list.shown)
	out.tell(list.found)
	if p.dryRun {
		return nil
	}
	n := replayed{Kind: "replayed", After: p.after.String()}
	err = r.connected(func(c *connection) error { return p.publish(ctx, r, c, list, &n, nil, func() { out.tell(n) }) })
	if err != nil && ctx.Err() == nil {
		reason := fmt.Sprintf("%v; %d of %s arrived", r.api.failureOf(r, err).reason, n.Arrived, units.Count(list.found.Messages, "message"))
		out.tell(object{"kind": "error", "reason": reason})
	}
	return nil
}

// find searches the log.
func (p *replay) find(ctx context.Context, r *request) (*replayPlan, error) {
	upTo := cmp.Or(p.begun.record, math.MaxInt64)
	sent, err := r.findReplayed(ctx, &p.to, upTo)
	if err != nil {
		return nil, err
	}
	list := &replayPlan{found: replayFound{Kind: "found"}, skipTo: p.after, upTo: upTo, sent: sent}
	p.query.Replay.Now = p.begun.time
	err = r.api.runLogTool(ctx, p.query, func(f logquery.Frame) error {
		r.progress("Searching the log: %s found", units.Count(list.found.Messages, "message"))
		return list.read(f)
	})
	if err != nil {
		return nil, queryFailure(ctx, err)
	}
	if list.skipTo != (replayPlace{}) {
		return nil, badRequest(fmt.Sprintf("after: the selection has no message %s", p.after))
	}
	return list, nil
}

// replayedBefore is why a message that findReplayed has found is skipped.
const replayedBefore = "already sent there since the plan"

// findReplayed returns the messages that were replayed to a destination after a record. It reads their copies in the log, so it is exact
// after a crash or a change of the leader too.
func (r *request) findReplayed(ctx context.Context, to *destination, after segment.LSN) (*messageSet, error) {
	sent := new(messageSet)
	if segment.LSN(r.api.replayedTo.Load()) <= after {
		return sent, nil
	}
	within := segment.Range{From: after + 1, To: r.api.Broker.Log().Barrier()}
	err := r.connected(func(c *connection) error {
		return c.VHost().EachReplayed(ctx, within, func(m *message.Message, link segment.Link, queues []segment.QueueID) {
			if to.has(c, m, queues) {
				sent.add(link)
			}
		})
	})
	if errors.Is(err, wal.ErrGone) {
		err = badRequest("the history no longer shows which of these messages were sent since the plan; make a new plan")
	}
	return sent, err
}

// has reports whether a replayed message has gone to the destination.
func (to *destination) has(c *connection, m *message.Message, queues []segment.QueueID) bool {
	exchange, key := m.Keys.Split()
	switch {
	case to.origin:
		q := c.VHost().QueueNamed(triage.DeathOf(m).Queue)
		return q != nil && slices.Contains(queues, q.ID)
	case to.Queue != "":
		return slices.Contains(queues, to.id)
	}
	return string(exchange) == to.Exchange && (to.keepKey || string(key) == to.Key)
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
	Complete bool   `json:"complete"` // it is done, the search was complete, and all messages have arrived

	refusal string // why a message was refused, which ends the replay
}

// publish sends the messages at the requested rate, and calls tell after each batch. It waits while publishers are blocked. With dry, it only
// predicts that.
func (p *replay) publish(ctx context.Context, r *request, c *connection, list *replayPlan, n *replayed, dry *broker.DryRun, tell func()) error {
	atOnce, paced := replayedAtOnce, p.rate > 0 && dry == nil
	if paced {
		atOnce = max(1, min(atOnce, int(p.rate/10)))
	}
	address, err := r.addresser(c, &p.to)
	defer address.close()
	if err != nil {
		return err
	}
	c.BeginReplay(p.source)
	due, batch := time.Now(), replayBatch{dry: dry}
	for len(list.steps) > 0 {
		if o, ok := list.takeFragment(); ok {
			if batch.fragment, err = r.api.Broker.Tier.Fetch(ctx, o); err != nil {
				tell()
				return badRequest("the cold part of the stream cannot be read: " + err.Error())
			}
		}
		batch.lsns, batch.offsets, batch.dueTimes = list.take(atOnce, r.api.Broker.Now())
		for dry == nil && r.api.Broker.Alarms().Active() != 0 {
			if !chans.Sleep(ctx, reportEvery) {
				return ctx.Err()
			}
			tell() // keeps the response alive
		}
		if err := cmp.Or(p.mayRead(c.Permits), c.Rights.MayStay()); err != nil {
			return err
		}
		err := r.republish(c, address, &batch, n)
		if err != nil || len(list.steps) > 0 { // otherwise the last line follows
			tell()
		}
		if err != nil {
			return err
		}
		if !paced {
			runtime.Gosched()
		} else if due = due.Add(time.Duration(len(batch.lsns)) * time.Second / time.Duration(p.rate)); time.Since(due) > 0 {
			due = time.Now() // nothing is sent faster to catch up
		}
		if wait := time.Until(due); (ctx.Err() != nil || wait > 0 && !chans.Sleep(ctx, wait)) && len(list.steps) > 0 {
			return ctx.Err()
		}
	}
	n.Done, n.After, n.Complete = true, "", n.Unrouted+n.Gone == 0 && list.found.isComplete()
	c.EndReplay()
	tell()
	return nil
}

// replayBatch is some messages of the log, or of a fragment.
type replayBatch struct {
	lsns     []segment.LSN
	offsets  []uint64
	dueTimes map[segment.LSN]int64
	fragment *cold.Fragment // may be nil
	dry      *broker.DryRun // likewise
}

// republish sends a batch, and counts it in n. A full queue is an error.
func (r *request) republish(c *connection, to *addresser, b *replayBatch, n *replayed) error {
	result, err := c.session.Replay(b.fragment, b.lsns, b.offsets, func(m *message.Message) (broker.Address, bool) {
		m.Due = b.dueTimes[m.Link.Original]
		return to.of(m)
	}, b.dry)
	if b.dry == nil {
		r.api.noteReplayed()
	}
	n.Messages += result.Moved + result.Unrouted
	n.Arrived += result.Moved
	n.Unrouted += result.Unrouted
	n.Gone += result.Gone
	if last := result.Moved + result.Unrouted + result.Gone - 1; last >= 0 && to.err == nil {
		n.After = replayPlace{b.lsns[last], b.offsets[last]}.String()
	}
	if err == nil && result.Refused > 0 {
		if n.refusal = broker.Unplanned; len(result.Full) > 0 {
			n.refusal = fmt.Sprintf("queue %q is full", result.Full[0])
		}
		return badRequest(n.refusal)
	}
	return cmp.Or(err, to.err)
}

// noteReplayed raises replayedTo to the log's end.
func (a *API) noteReplayed() {
	for seen := a.replayedTo.Load(); !a.replayedTo.CompareAndSwap(seen, uint64(a.Broker.Log().Last())); {
		seen = a.replayedTo.Load()
	}
}
