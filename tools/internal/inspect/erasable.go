package inspect

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/search"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// erasable finds the messages of an erasure in two passes: the first applies the selection, and the second adds the copies. With a message
// id both read only the parts of the log that may have it.
type erasable struct {
	log    *logscan.Reader
	filter *selection.Filter
	term   *search.Term // nil without a text
	id     *lookup.ID   // or nil
	by     string       // the publisher, or ""

	coldFaults []string // why cold parts could not be read
	filters    *logscan.Filters
	found      family
	internal   int // records of the broker's own that have the text
	unsearched int // messages that have it only where a search does not look
}

// findErasable sends the records that an erasure removes.
func findErasable(j *logscan.Job) (err error) {
	e, selected := &erasable{by: j.Publisher}, &j.Selection
	if e.log, err = logscan.Open(j); err != nil {
		return err
	}
	defer e.log.Close()
	if err := e.compile(j.Query); err != nil {
		return err
	}
	if j.Cold {
		if err := e.log.IncludeCold(logscan.ColdChoice{Selected: selected, Filter: e.filter, All: true, Failed: e.noteColdFault}); err != nil {
			return err
		}
	}
	var unknown logscan.UnknownNames
	if err := e.log.CheckNames(selected); err != nil && !errors.As(err, &unknown) {
		return err
	}
	result, err := e.search()
	if err != nil {
		return err
	}
	result.Unknown = unknown
	return j.Emit(logquery.Frame{Erasable: &result})
}

func (e *erasable) compile(q *logquery.Query) (err error) {
	options, selected, id := search.Options{Partial: q.Partial}, &q.Selection, q.MessageID
	if options.Formats, err = selected.Decoding.Load(); err == nil && q.Text != "" {
		e.term, err = search.Compile(q.Text, options)
	}
	if err == nil && id != "" {
		e.id = new(lookup.ID)
		*e.id, err = lookup.ParseID(lookup.MessageID, id)
	}
	if err != nil {
		return command.Usage(err)
	}
	e.filters = logscan.NewFilters(e.log)
	e.filter, err = e.log.Filter(selected)
	e.log.IncludeRestored(1, selected.Queues)
	return err
}

// maxColdFaults is how many unreadable cold parts are named.
const maxColdFaults = 5

func (e *erasable) noteColdFault(err error) {
	if doubt := command.Line(err) + "; repeat the command when it can"; len(e.coldFaults) < maxColdFaults && !slices.Contains(e.coldFaults, doubt) {
		e.coldFaults = append(e.coldFaults, doubt)
	}
}

func (e *erasable) search() (result api.EraseSearch, err error) {
	last := e.log.Log.Last()
	if err := e.selectMessages(last); err != nil {
		return result, err
	}
	list := newEraseList(e.log)
	if len(e.found.selected) > 0 {
		e.found.addOriginals(e.log)
		if err := e.log.WidenCold(); err != nil { // copies may be in any stream
			return result, err
		}
		if e.found.traced && len(e.found.files) > 0 {
			if err := e.each(e.found.first(), last, nil, e.found.addPiece); err != nil {
				return result, err
			}
		}
		if err := e.each(e.found.first(), last, nil, func(m *storedMessage) error { return list.add(m, &e.found) }); err != nil {
			return result, err
		}
	}
	result = list.finish()
	result.Last, result.Doubts = uint64(last), append(result.Doubts, e.coldFaults...)
	if u := e.filter.Undecoded(); u.Bodies > 0 {
		result.Doubts = append(result.Doubts, u.Warning())
	}
	if u := e.filter.Untold(); u.Messages > 0 {
		result.Doubts = append(result.Doubts, u.Warning())
	}
	if n, _ := e.filter.Failed(); n > 0 {
		result.Doubts = append(result.Doubts, "--where failed for "+units.Count(n, "record"))
	}
	if e.unsearched > 0 {
		result.Doubts = append(result.Doubts, fmt.Sprintf("the text is in a header's name or a property of %s, which a text does not select; use --header or --selector",
			units.Count(e.unsearched, "further message")))
	}
	if e.internal > 0 {
		result.Doubts = append(result.Doubts, fmt.Sprintf("the text is in %s of the broker's own, such as an MQTT will, which only --max-history-time removes", units.Count(e.internal, "record")))
	}
	if err = e.log.End(); errors.Is(err, command.ErrFaults) {
		result.Doubts, err = append(result.Doubts, "part of the log is damaged; see 'millrace log verify'"), nil
	}
	return result, err
}

func (e *erasable) selectMessages(last segment.LSN) (err error) {
	from := e.filter.Start(e.log.Log.Find)
	scan := &logscan.Scan{Reader: e.log, Filter: e.filter}
	if e.term != nil {
		scan.NewTerm = func() logscan.Term { return orHeld{e.term.Clone()} }
	}
	if e.by != "" {
		if scan.Only, err = e.log.PublishedBy(e.by, from, e.log.Interrupted); err != nil {
			return err
		}
	}
	err = e.each(from, last, scan, func(m *storedMessage) error {
		if scan.Only != nil && !scan.Only.Contains(uint64(m.LSN())) || !e.selects(m) {
			return nil
		}
		return e.found.add(m, e.log)
	})
	return cmp.Or(err, e.filter.Err())
}

func (e *erasable) selects(m *storedMessage) bool {
	if e.id != nil && !e.id.In(&m.header) && !e.id.Is(m.id()) {
		return false
	}
	hasText := e.term == nil || e.term.In(&m.parts, m.flags)
	if m.internal {
		isNote := m.duplicate != nil
		if !isNote && hasText && e.term != nil {
			e.internal++
		}
		return isNote && hasText && (e.term != nil || e.id != nil)
	}
	if !hasText && e.term.Failure() == "" {
		if e.term.InRawHeader(&m.parts) && e.filter.Match(m.Record, e.log.Time, e.log.Queues) {
			e.unsearched++
		}
		return false
	}
	before := e.filter.Undecoded().Bodies
	matches := e.filter.Match(m.Record, e.log.Time, e.log.Queues)
	if matches && !hasText && e.filter.Undecoded().Bodies == before {
		e.filter.CountUndecoded(m.LSN(), e.term.Failure())
	}
	return matches && hasText
}

// each visits the messages in a range of records. It may skip those that lack the id, or that scan rules out. With a scan, which may be
// nil, its filter says where the cold messages begin.
func (e *erasable) each(from, last segment.LSN, scan *logscan.Scan, visit func(*storedMessage) error) error {
	coldRange := segment.Range{From: from, To: last}
	if scan != nil {
		coldRange.From = 1
	}
	switch coldEnd := e.log.ColdEnd(); {
	case e.id != nil && (scan != nil || len(e.found.files) == 0): // no filter leads to the pieces of a file
		if coldEnd >= coldRange.From { // a trail cannot skip there
			e.log.Begin(max(from, e.log.Log.First()))
			e.log.MergeCold(coldRange)
			if err := e.visitAll(e.log.NextMessage, from, coldEnd, visit); err != nil {
				return err
			}
			from = max(from, coldEnd+1)
		}
		e.found.keys = append(e.found.keys, e.id.Keys()...)
		trail := e.filters.Trail(max(from, e.log.Log.First()), 0, func() lookup.Query { return lookup.Query{Keys: e.found.keys} })
		return e.visitAll(trail.NextMessage, from, last, visit)
	case scan != nil:
		scan.Begin(from)
		return e.visitAll(scan.Next, from, last, visit)
	}
	e.log.Begin(from)
	e.log.MergeCold(coldRange)
	return e.visitAll(e.log.NextMessage, from, last, visit)
}

// visitAll visits the messages to which next moves the reader, up to the record last. It skips those of the log before from.
func (e *erasable) visitAll(next func() bool, from, last segment.LSN, visit func(*storedMessage) error) error {
	for m := new(storedMessage); next() && e.log.LSN() <= last; {
		if (e.log.LSN() >= from || len(e.log.InCold) > 0) && m.read(e.log) {
			if err := visit(m); err != nil {
				return err
			}
		}
	}
	return cmp.Or(e.log.Interrupted(), e.log.Err())
}

// orHeld lets the messages of prepared transactions pass a scan. Their records wrap them, which may hide a text.
type orHeld struct{ *search.Term }

var heldKeys = amqp.MakeKeys("", schema.BranchHeld.String())

// In implements [logscan.Term].
func (t orHeld) In(p *segment.Publish, flags segment.Flags) bool {
	return bytes.Equal(p.Keys, heldKeys) || t.InRawHeader(p) || t.Term.In(p, flags)
}

// Excludes implements [logscan.Term].
func (t orHeld) Excludes(r segment.Record) bool {
	p, _ := r.Publish() // a malformed one has no keys
	return !bytes.Equal(p.Keys, heldKeys) && t.Term.Excludes(r)
}

// storedMessage is a reader's current message. Of a prepared transaction, it is the message that the record wraps.
type storedMessage struct {
	segment.Record
	parts  segment.Publish
	header amqp.Header
	flags  segment.Flags
	queues []segment.QueueID

	link      segment.Link
	keep      int // see [segment.Erased]
	internal  bool
	duplicate *history.Duplicate // if it is the note of one
}

// read reports false if the reader's record has no message.
func (m *storedMessage) read(log *logscan.Reader) bool {
	r := log.Record()
	p, err := r.Publish()
	if err != nil {
		return false
	}
	link, _ := p.Link() // a malformed one links nothing
	*m = storedMessage{Record: r, parts: p, flags: r.Flags(), queues: log.Queues, link: link}
	if log.IsBranchRecord(r, log.Queues) {
		b, err := history.ReadBranchRecord(r)
		if err != nil || !b.IsHeld() || b.Erased() {
			return false
		}
		m.parts, m.flags, m.queues = b.Message()
		m.keep = b.BeforeMessage()
	} else if m.internal = log.IsInternal(); m.internal {
		if d, ok := log.Topology.DuplicateOf(r, log.Queues); ok {
			m.duplicate = &d
		}
	}
	m.header, _ = amqp.ParseHeader(m.parts.Header) // a malformed one has no id
	return true
}
