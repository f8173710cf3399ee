package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/triage"
	"github.com/millrace-mq/millrace/wal"
)

const (
	maxChosenRecords = 10_000
	scanMemory       = 2 << 20 // mostly for the groups
	scannedAtOnce    = 1 << 20 // bytes of records, before other requests get their turn
	scanReportEvery  = 200 * time.Millisecond
)

// filterFields are the fields of a body that choose messages.
var filterFields = []string{"selector", "text", "cause", "source", "header", "value", "records", "offsets", "up_to", "since", "until", "decode_as", "schema_data", "include_undecoded"}

// queueScan is an answer that reads a queue's messages in log order, and reports in lines of [api.TriageLine]. It runs in the broker,
// unlike a search of the log, because it reads only what the queue's index names, and an action must claim what it finds.
type queueScan struct {
	filter  triage.Filter
	formats *bodies.Formats // nil leaves the binary formats undecoded
	within  segment.Range
	records []segment.LSN // ascending; nil is all
	offsets []uint64      // of the messages in those records that are bundles; ascending; nil is all
	work    func() error
	quiet   bool // send no progress, so that all lines but the last are messages

	includeUndecoded bool

	r        *request
	ctx      context.Context
	client   *connection
	queue    *queue.Queue
	out      *lines // nil for a plan or an apply
	line     api.TriageLine
	reported time.Time
	stopped  bool // a page or a limit is full
	bundles  message.Unbundler
	view     *wal.View

	plan *plan.Plan // nil for the action's own route
	observation
	first []segment.LSN // the first chosen messages that an action can take
}

// match is a message that the filter has chosen.
type match struct {
	triage.Key
	lsn   segment.LSN
	place int // in a bundle
	time  int64
}

// newScan reads the filter of a request. It refuses fields other than those and more: with a misspelt filter, an action would take all.
func (r *request) newScan(more ...string) (*queueScan, *body, error) {
	if err := r.mayReadQueue(); err != nil {
		return nil, nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, nil, err
	}
	for _, name := range b.unknown(append(more, filterFields...)...) {
		b.fail(badRequest(fmt.Sprintf("unknown field %.100q", name)))
	}
	s := &queueScan{r: r, filter: b.filter(), records: b.chosenRecords(), offsets: b.chosenOffsets(), includeUndecoded: b.flag("include_undecoded", false)}
	if s.formats, err = r.formats(b.text); err != nil {
		return nil, nil, err
	}
	s.line.Warnings = selector.Doubts(b.text("selector"))
	if slices.Contains(more, "dry_run") && s.filter.Header != "" && s.filter.Value == nil {
		s.warn("without a value, the header only groups the messages, and leaves none out")
	}
	removes := slices.Contains(more, "partial") // only the routes that remove messages take it
	s.filter.Whole = removes && !b.flag("partial", false)
	if removes && len(s.filter.Text) > 0 && len(bytes.TrimSpace(s.filter.Text)) == 0 { // such as two empty variables of a script
		b.fail(badRequest("the text has only spaces"))
	}
	s.within = segment.Range{From: 1, To: min(b.record("up_to", math.MaxInt64), r.api.Broker.Log().Barrier())}
	if n := len(s.records); n > 0 {
		s.within = segment.Range{From: s.records[0], To: min(s.within.To, s.records[n-1])}
	}
	return s, b, r.memory.reserve(scanMemory)
}

func (b *body) filter() triage.Filter {
	given := func(name string) *string {
		if !b.has(name) {
			return nil
		}
		return new(b.text(name))
	}
	f := triage.Filter{Text: []byte(b.text("text")), Header: b.text("header"), Cause: given("cause"), Source: given("source"), Value: given("value")}
	if f.Value != nil && *f.Value != "" && f.Header == "" {
		b.fail(badRequest("value needs a header"))
	}
	if b.has("since") {
		f.Since = b.moment("since").UnixMilli()
	}
	if b.has("until") {
		if f.Before = b.moment("until").UnixMilli() + 1; f.Before <= f.Since {
			b.fail(badRequest("until is before since"))
		}
	}
	if text := b.text("selector"); text != "" {
		var err error
		if f.Selector, err = selector.Parse(text); err != nil {
			b.fail(badRequest("selector: " + err.Error()))
		}
	}
	return f
}

func (b *body) chosenRecords() (records []segment.LSN) {
	list := b.list("records")
	for _, text := range list {
		if n, err := strconv.ParseUint(text, 10, 63); err == nil && n > 0 {
			records = append(records, segment.LSN(n))
		}
	}
	if _, given := b.fields["records"]; given && (len(records) != len(list) || len(list) == 0 || len(list) > maxChosenRecords) {
		b.wrong("records", fmt.Sprintf("a list of 1 to %d record numbers", maxChosenRecords))
	}
	slices.Sort(records)
	return slices.Compact(records)
}

func (b *body) chosenOffsets() (offsets []uint64) {
	for _, text := range b.list("offsets") {
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil || !b.has("records") || len(offsets) == maxChosenRecords {
			b.wrong("offsets", fmt.Sprintf("a list of up to %d stream offsets, beside records", maxChosenRecords))
			break
		}
		offsets = append(offsets, n)
	}
	slices.Sort(offsets)
	return offsets
}

// hasOffset reports whether the request's offsets include the message at a place in the current record.
func (s *queueScan) hasOffset(record segment.Record, place int) bool {
	if s.offsets == nil || !record.IsBundle() {
		return true
	}
	first, _ := s.bundles.Offsets()
	_, found := slices.BinarySearch(s.offsets, first+uint64(place))
	return found
}

func (s *queueScan) warn(text string) {
	if l := &s.line; len(l.Warnings) < maxWarnings && !slices.Contains(l.Warnings, text) {
		l.Warnings = append(l.Warnings, text)
	}
}

// write implements list. An error after the first change is a line, because the caller needs the record for an undo.
func (s *queueScan) write(w http.ResponseWriter, r *request) error {
	ctx, out, end := r.streamLines(w)
	defer end()
	s.out, s.reported, out.timeout = out, time.Now(), commandWrites
	if err := s.run(ctx); err != nil && (!out.begun && s.line.Done == 0 || ctx.Err() != nil) {
		return err
	} else if err != nil {
		s.fail(err)
	}
	return out.send(s.line)
}

func (s *queueScan) fail(err error) {
	s.line.Kind, s.line.Reason = "error", fmt.Sprint(s.r.api.failureOf(s.r, err).reason)
}

// run does the scan's work, and completes its last line.
func (s *queueScan) run(ctx context.Context) error {
	r := s.r
	s.ctx, s.line.UpTo = ctx, uint64(s.within.To)
	err := r.connected(func(c *connection) error {
		s.client, s.queue = c, c.VHost().QueueNamed(router.CleanName(r.names["queue"]))
		shown, exists := r.api.Monitor.Queue(r.names["vhost"], r.names["queue"])
		if !exists || s.queue == nil {
			return notFound
		}
		cold, _ := shown.Parts.Cold()
		if cold > 0 && s.records == nil {
			s.line.Cold = cold
			s.warn(shown.StreamParts().LeftOut())
		}
		s.line.Total, s.filter.Origins = shown.Messages()-cold, broker.FailureOrigins(c.VHost().Host.Host, s.queue)
		s.observation = observe(c, cmp.Or(s.plan, &plan.Plan{DryRun: s.line.DryRun}))
		return s.work()
	})
	s.line.Warnings = append(s.line.Warnings, s.filter.Doubts()...)
	s.line.Near, s.line.NearMatches = s.filter.Near()
	if s.line.Undecoded.Bodies > 0 {
		s.line.Warnings = append(s.line.Warnings, s.line.Undecoded.Warning())
	}
	s.line.Kind = "end"
	return err
}

// each calls visit with the chosen messages, some at a time, until it fails or has stopped the scan.
func (s *queueScan) each(visit func([]match) error) error {
	next, err := s.client.Browse(s.queue.Name, queue.BrowsingIn(s.within))
	var lsns []segment.LSN
	var found []match
	s.view = s.r.api.Broker.NewView()
	for err == nil && !s.stopped {
		if len(lsns) == 0 {
			if lsns, err = next(nil); err != nil || len(lsns) == 0 {
				break
			}
			lsns = slices.DeleteFunc(lsns, s.leavesOut)
		}
		if found, lsns, err = s.appendMatches(found[:0], lsns); err == nil {
			err = cmp.Or(visit(found), s.report())
		}
		runtime.Gosched() // otherwise a client may wait 10 ms for this processor
	}
	if err == nil && s.client.VHost().QueueNamed(s.queue.Name) != s.queue {
		return s.client.VHost().NoQueue(s.queue.Name)
	}
	return err
}

// leavesOut reports whether the request names records, but not this one.
func (s *queueScan) leavesOut(lsn segment.LSN) bool {
	_, named := slices.BinarySearch(s.records, lsn)
	return !named && s.records != nil
}

// appendMatches applies the filter to the first of lsns, and returns the rest of them. It waits for the disk between the user's turns, so
// that the user's other requests go on.
func (s *queueScan) appendMatches(found []match, lsns []segment.LSN) (_ []match, rest []segment.LSN, err error) {
	defer s.view.Release()
	now := s.r.api.Broker.Now()
	for size := 0; err == nil && len(lsns) > 0 && size < scannedAtOnce; {
		s.view.Preload(lsns)
		err = s.r.memory.inTurn(func() (err error) {
			for more := true; more; more = err == nil && len(lsns) > 0 && size < scannedAtOnce && s.view.InMemory(lsns[0]) {
				var cost int
				found, cost, err = s.appendMatchesIn(found, lsns[0], now)
				size, lsns = size+cost, lsns[1:]
			}
			return err
		})
	}
	return found, lsns, err
}

// appendMatchesIn applies the filter to the messages of one record. cost is about the bytes that this has handled.
func (s *queueScan) appendMatchesIn(found []match, lsn segment.LSN, now int64) (_ []match, cost int, err error) {
	err = s.view.Read(lsn, func(record segment.Record) error {
		if record.Kind() == segment.KindErased {
			return nil
		}
		return s.bundles.Each(record, func(one segment.Record) bool {
			key, ok, work := s.match(one, now)
			place := 0
			if record.IsBundle() { // erased messages leave gaps
				p, _ := one.Publish() // the unbundler has built it
				_, offset := p.StreamOffsets().First()
				first, _ := s.bundles.Offsets()
				place = int(offset - first)
			}
			if ok && s.hasOffset(record, place) {
				found = append(found, match{key, lsn, place, one.Time()})
			}
			cost, s.line.Scanned = cost+len(one)+work, s.line.Scanned+1
			return work == 0 || s.ctx.Err() == nil // a bundle may take long to decode
		})
	})
	if err != nil && !errors.Is(err, wal.ErrGone) {
		return nil, 0, s.r.readError(lsn, err)
	}
	return found, cost, nil
}

// report sends the progress now and then, and returns an error if the request has ended.
func (s *queueScan) report() error {
	s.r.progress("%d of %s read", s.line.Scanned, units.Count(s.line.Total, "message"))
	if s.ctx.Err() != nil || s.out == nil || s.quiet || time.Since(s.reported) < scanReportEvery {
		return context.Cause(s.ctx)
	}
	s.reported, s.line.Kind = time.Now(), "progress"
	return s.out.send(s.line)
}
