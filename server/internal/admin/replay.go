package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/past"
)

// replay publishes messages again in log order: those that match a filter, or those that a queue held at some time. It runs as long as
// its request, and reports its progress.
type replay struct {
	find    api.LogQuery  // lists the messages
	without *api.LogQuery // lists the messages to skip; nil skips none
	queue   string        // whose messages are replayed; empty for a search
	to      destination
	rate    int64 // messages per second; 0 is unlimited
	dryRun  bool
	// The commands select a virtual host by name. Records before this one belong to a deleted host of that name.
	created segment.LSN
}

const (
	// shownFirst is how many of the messages a dry run shows.
	shownFirst = 5
	// replayedAtOnce is how many messages are published between two checks of the pace and the alarms.
	replayedAtOnce = 100
	// reportEvery is how often a replay reports its progress, and checks whether publishers are still blocked.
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
	p := replay{created: created, rate: b.number("rate", 0), dryRun: b.flag("dry_run", false)}
	if p.to, err = r.destination(b); err != nil {
		return nil, err
	}
	host := r.names["vhost"]
	if b.has("queue") {
		p.queue = b.text("queue")
		p.find = queryQueue(host, p.queue)
		p.find.Flags.Set("at", b.text("at"))
	} else {
		p.find = queryPublishes(host, b.selection("select"))
	}
	if b.flag("missing", false) {
		p.without = new(queryQueue(host, p.to.Queue))
	}
	switch {
	case b.fault != nil:
		return nil, b.fault
	case b.has("queue") == b.has("select"):
		return nil, badRequest("specify either queue or select")
	case p.without != nil && !b.has("to_queue"):
		return nil, badRequest("missing requires to_queue: it skips the messages that are already in that queue")
	case p.rate < 0:
		return nil, badRequest("rate must not be negative")
	}
	return p, p.mayRead(r.permits(h.Name))
}

// queryQueue lists all messages in a queue.
func queryQueue(vhost, name string) api.LogQuery {
	return api.LogQuery{Command: "queue", Flags: url.Values{"vhost": {vhost}, "limit": {"0"}}, Args: []string{name}, Scope: wholeLog}
}

// queryPublishes lists the messages of a virtual host that match filters.
func queryPublishes(vhost string, filters url.Values) api.LogQuery {
	q := api.LogQuery{Command: "cat", Flags: url.Values{"vhost": {vhost}, "kind": {"publish"}}, Scope: wholeLog}
	maps.Copy(q.Flags, filters)
	return q
}

// mayRead refuses to replay a queue that the user may not read. A search needs only the tag, like the log views.
func (p *replay) mayRead(permits *access.Cache) error {
	if p.queue == "" {
		return nil
	}
	return permits.Check(access.Read, access.Queue(p.queue))
}

// selection converts an object of filters to command-line flags.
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
		if flag == "vhost" || flag == "kind" || !slices.Contains(api.LogFilters, flag) {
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
// progress line each second.
func (p replay) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	var without foundMessages
	if p.without != nil {
		if err := r.api.findMessages(ctx, &without, nil, *p.without); err != nil {
			return err
		}
	}
	found := foundMessages{from: p.created}
	if err := r.api.findMessages(ctx, &found, &without.lsns, p.find); err != nil {
		return err
	}
	if p.dryRun {
		for _, line := range found.first {
			_, _ = out.Write(line)
		}
	}
	out.tell(found.totals())
	if p.dryRun {
		return nil
	}
	if err := p.publish(ctx, r, &found, out); err != nil && ctx.Err() == nil {
		out.tell(object{"kind": "error", "reason": r.api.failureOf(r, err).reason})
	}
	return nil
}

// foundMessages are the messages that a 'millrace log' command has listed.
type foundMessages struct {
	from  segment.LSN // older ones are skipped
	lsns  roaring64.Bitmap
	runs  []offsetRun // of the messages that have an offset, in log order
	count uint64
	bytes int64    // of their bodies
	first [][]byte // the first lines
	time  string   // as of which a queue held them

	schedule replaySchedule
}

// offsetRun names consecutive messages of a record, which may be a bundle.
type offsetRun struct{ lsn, first, end uint64 }

func (f *foundMessages) add(line *api.LogLine) {
	f.lsns.Add(line.LSN)
	f.count, f.bytes = f.count+1, f.bytes+line.Size
	switch last := len(f.runs) - 1; {
	case line.Offset == nil:
	case last >= 0 && f.runs[last].lsn == line.LSN && f.runs[last].end == *line.Offset:
		f.runs[last].end++
	default:
		f.runs = append(f.runs, offsetRun{line.LSN, *line.Offset, *line.Offset + 1})
	}
}

// take removes the first n messages, and returns their records and offsets.
func (f *foundMessages) take(n int) (lsns []segment.LSN, offsets []uint64) {
	for len(lsns) < n && !f.lsns.IsEmpty() {
		lsn, offset := f.lsns.Minimum(), uint64(0)
		if len(f.runs) > 0 && f.runs[0].lsn == lsn {
			offset = f.runs[0].first
			if f.runs[0].first++; f.runs[0].first == f.runs[0].end {
				f.runs = f.runs[1:]
			}
		}
		if len(f.runs) == 0 || f.runs[0].lsn != lsn {
			f.lsns.Remove(lsn)
		}
		lsns, offsets = append(lsns, segment.LSN(lsn)), append(offsets, offset)
	}
	return lsns, offsets
}

func (f *foundMessages) totals() object {
	o := object{"kind": "found", "messages": f.count, "bytes": f.bytes}
	if !f.lsns.IsEmpty() {
		o["first"], o["last"] = f.lsns.Minimum(), f.lsns.Maximum()
	}
	if f.time != "" {
		o["time"] = f.time
	}
	return o
}

// findMessages runs a command that prints one line per message, and collects those that are not in without.
func (a *API) findMessages(ctx context.Context, found *foundMessages, without *roaring64.Bitmap, q api.LogQuery) error {
	out := lineReader{each: func(line []byte) error {
		var record api.LogLine
		if err := json.Unmarshal(line, &record); err != nil {
			return err
		}
		if record.Kind == "queue" {
			found.time, found.schedule = record.Time, replaySchedule{queue: segment.QueueID(record.ID), asOf: segment.LSN(record.LSN)}
		}
		if record.Kind != "publish" || segment.LSN(record.LSN) < found.from || without != nil && without.Contains(record.LSN) {
			return nil
		}
		found.add(&record)
		if len(found.first) < shownFirst {
			found.first = append(found.first, append(bytes.Clone(line), '\n'))
		}
		return nil
	}}
	err := a.runLogTool(ctx, &out, q)
	if out.fault != nil {
		return out.fault
	}
	if err != nil && ctx.Err() == nil {
		return badRequest(err.Error())
	}
	return ctx.Err()
}

// lineReader calls a function with each line that is written to it.
type lineReader struct {
	each  func(line []byte) error
	begun []byte // an incomplete line
	fault error
}

func (l *lineReader) Write(p []byte) (int, error) {
	for rest := p; ; {
		line, next, ended := bytes.Cut(rest, []byte{'\n'})
		l.begun = append(l.begun, line...)
		if !ended {
			return len(p), nil
		}
		if l.fault = l.each(l.begun); l.fault != nil {
			return 0, l.fault
		}
		l.begun, rest = l.begun[:0], next
	}
}

// replayed is a progress line.
type replayed struct {
	Kind     string `json:"kind"`     // replayed
	Messages int    `json:"messages"` // that have been published
	Unrouted int    `json:"unrouted"` // of those, the unroutable ones
	Gone     int    `json:"gone"`     // removed from the log since they were found
	Done     bool   `json:"done"`
}

// publish sends the messages at the requested rate. It waits while publishers are blocked.
func (p *replay) publish(ctx context.Context, r *request, found *foundMessages, out *lines) error {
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
		n := replayed{Kind: "replayed"}
		due := time.Now()
		reported := due
		for {
			lsns, offsets := found.take(atOnce)
			taken := len(lsns)
			if n.Done = taken == 0; n.Done || time.Since(reported) >= reportEvery {
				out.tell(n)
				reported = time.Now()
			}
			if n.Done {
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
			dueTimes, err := found.schedule.dueTimes(ctx, r.api.Broker, lsns)
			if err == nil {
				err = c.republish(address, lsns, offsets, dueTimes, &n)
			}
			if err != nil {
				out.tell(n)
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

// republish sends messages of the log and counts them in n. A full queue is an error.
func (c *connection) republish(to *addresser, lsns []segment.LSN, offsets []uint64, dueTimes map[segment.LSN]int64, n *replayed) error {
	result, err := c.session.Replay(lsns, offsets, func(m *message.Message) (broker.Address, bool) {
		m.Due = dueTimes[m.Link.Original]
		return to.of(m)
	})
	n.Messages += result.Moved + result.Unrouted
	n.Unrouted += result.Unrouted
	n.Gone += result.Gone
	if err == nil && len(result.Full) > 0 {
		return badRequest(fmt.Sprintf("queue %q is full and rejects messages", result.Full[0]))
	}
	return cmp.Or(err, to.err)
}
