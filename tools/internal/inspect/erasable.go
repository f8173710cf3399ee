package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/unicode/norm"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/search"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// erasable finds the messages of an erasure in passes: the first applies the selection, and the others add the copies. With a message id
// they read only the parts of the log that may have it.
type erasable struct {
	*logquery.Query
	log    *logscan.Reader
	filter *selection.Filter
	text   *namedText
	id     *lookup.ID // or nil

	coldFaults []string // why cold parts could not be read
	filters    *logscan.Filters
	found      *family
	blind      *blindSpots // nil until the selection is applied
	// copiedSince is the earliest time of a copy, if the family has only members in other groups. Otherwise it is zero.
	copiedSince time.Time
	near        map[storedRef]bool
	nearShown   []nearMatch        // the first of near
	internal    map[storedRef]bool // records of the broker's own that have the text
	unsearched  int                // messages that have it only where a search does not look
}

type nearMatch struct {
	ref     storedRef
	context string
}

// findErasable sends the records that an erasure removes.
func findErasable(j *logscan.Job) (err error) {
	query := *j.Query
	query.Normalized = true
	e, selected := &erasable{Query: &query, found: newFamily(), near: map[storedRef]bool{}, internal: map[storedRef]bool{}}, &query.Selection
	if e.log, err = logscan.Open(j); err != nil {
		return err
	}
	defer e.log.Close()
	if err := e.compile(); err != nil {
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

func (e *erasable) compile() (err error) {
	if e.text, err = compileNamedText(e.Query); err == nil && e.MessageID != "" {
		e.id = new(lookup.ID)
		*e.id, err = lookup.ParseID(lookup.MessageID, e.MessageID)
	}
	if err != nil {
		return command.Usage(err)
	}
	if e.id != nil {
		e.found.keys, e.found.needsScan = e.id.Keys(), !bodies.IsASCII([]byte(e.MessageID)) // filters have the bytes of one spelling
	} else {
		e.found.needsScan = !e.OnlyLinked
	}
	e.filters = logscan.NewFilters(e.log)
	e.filter, err = e.log.Filter(&e.Selection)
	e.log.IncludeRestored(1, e.Queues)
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
	if !e.OnlyLinked {
		if err := e.selectMessages(last); err != nil {
			return result, err
		}
	}
	if err := e.addLinked(); err != nil {
		return result, err
	}
	if result, err = e.listFamily(last); err != nil {
		return result, err
	}
	result.Last, result.CompleteFrom, result.Near = uint64(last), uint64(max(e.log.CompleteFrom(), 1)), len(e.near)
	for _, m := range e.nearShown {
		if e.near[m.ref] { // otherwise it has turned out to be a copy
			result.NearMatches = append(result.NearMatches, fmt.Sprintf("record %d  %s", m.ref.lsn, m.context))
		}
	}
	result.Doubts = append(result.Doubts, e.coldFaults...)
	if e.blind != nil {
		result.Blind, result.BlindFrom = e.blind.doubts()
	}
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
	if len(e.internal) > 0 {
		result.Doubts = append(result.Doubts, fmt.Sprintf("the text is in %s of the broker's own, such as an MQTT will, which only --max-history-time removes", units.Count(len(e.internal), "record")))
	}
	if err = e.log.End(); errors.Is(err, command.ErrFaults) {
		result.Doubts, err = append(result.Doubts, "part of the log is damaged; see 'millrace log verify'"), nil
	}
	return result, err
}

// clockSkew is more than the clocks of two nodes differ.
const clockSkew = time.Hour

// addLinked adds the members that other groups have found, and those that they have named in this one.
func (e *erasable) addLinked() error {
	f, oldest := e.found, int64(math.MaxInt64)
	for group, listed := range e.Linked {
		all, err := segment.DecodeErased(listed, math.MaxInt64)
		if err != nil {
			return err
		}
		for _, entry := range all {
			for _, ref := range refsOf(entry) {
				if group == e.Group.Value {
					f.addOriginal(ref, 0)
					f.needsScan = true
				} else if _, known := f.abroad[groupRef{group, ref}]; !known {
					f.abroad[groupRef{group, ref}], oldest = false, min(oldest, entry.Time)
					f.addKeys(ref.lsn, nil)
				}
			}
		}
	}
	if oldest == math.MaxInt64 {
		return nil
	}
	since := time.UnixMilli(oldest).Add(-clockSkew)
	if len(f.selected)+len(f.originals) == 0 && oldest != segment.UnknownTime {
		e.copiedSince = since
	}
	if from := e.log.Log.Find(since); from > e.log.CompleteFrom() {
		f.reopen(from)
	} else {
		f.reopen(1)
	}
	return nil
}

// listFamily lists the selected messages with their copies and originals.
func (e *erasable) listFamily(last segment.LSN) (result api.EraseSearch, err error) {
	f, sure, guessed := e.found, newEraseList(e.log), newEraseList(e.log)
	if f.stale = f.from <= last; f.stale {
		if err := e.log.WidenCold(e.copiedSince); err != nil { // a shovel may have taken copies to any stream
			return result, err
		}
	}
	inLog := map[segment.LSN]bool{}
	for f.stale {
		f.followOriginals(e.log, func(ref storedRef) bool { return !inLog[ref.lsn] }, func(r segment.Record) {
			p, _ := r.Publish() // other records have no id
			header, _ := amqp.ParseHeader(p.Header)
			inLog[r.LSN()], f.needsScan = true, f.needsScan || e.id == nil || !e.id.In(&header)
		})
		f.beginPass()
		sure, guessed = newEraseList(e.log), newEraseList(e.log)
		if err := e.each(f.from, last, nil, func(m *storedMessage) error { return e.list(m, sure, guessed) }); err != nil {
			return result, err
		}
	}
	result.EraseList, result.Guesses = sure.finish(), guessed.finish()
	var gone []segment.Erased
	for ref := range f.originals {
		if _, met := f.members[ref]; !met && !inLog[ref.lsn] && ref.lsn <= last {
			gone = append(gone, ref.entry())
		}
	}
	result.Gone, result.Abroad = encodeErased(gone), f.namedAbroad()
	for _, stream := range slices.Sorted(maps.Keys(f.files)) {
		result.FileStreams = append(result.FileStreams, uint64(stream))
	}
	return result, nil
}

// list adds the reader's current message to one of two lists, if it belongs to the family.
func (e *erasable) list(m *storedMessage, sure, guessed *eraseList) error {
	k, related := e.found.take(m, e.log)
	if !related {
		return nil
	}
	list := sure
	if k.guessed {
		list = guessed
	} else {
		delete(e.near, m.ref)
		delete(e.internal, m.ref)
	}
	if list.add(m, k.why) {
		e.found.addKeys(m.LSN(), m.queues)
		if k.why == "" && len(list.result.Shown) < api.ErasedShown {
			list.last.Matches = e.text.contexts(m)
			if len(e.Keys) > 0 {
				key := amqp.Keys(m.parts.Keys).RoutingKey()
				if topic := routingkey.Topic(&m.header, m.flags, key); topic != nil {
					key = topic
				}
				list.last.Matches = append(list.last.Matches, describeMatches(search.NewMatch("routing_key", nil, key, 0, len(key)))...)
			}
		}
	}
	if list.result.Messages > api.MaxErased {
		return errTooManyToErase
	}
	return nil
}

func (e *erasable) selectMessages(last segment.LSN) (err error) {
	from := e.filter.Start(e.log.Log.Find)
	scan := &logscan.Scan{Reader: e.log, Filter: e.filter}
	if e.text.wide != nil {
		unused := e.text.wide.Clone()
		scan.NewTerm = func() logscan.Term { return orHeld{unused.Clone()} }
	}
	if e.blind, err = newBlindSpots(e.log, e.Query, e.filter); err != nil {
		return err
	}
	scan.Only = e.blind.candidates()
	err = e.each(from, last, scan, func(m *storedMessage) error {
		switch {
		case scan.Only != nil && !scan.Only.Contains(uint64(m.LSN())), !e.hasID(m), !e.mayMatch(m):
		case e.text.in(m):
			return e.found.add(m, e.log)
		case len(e.near) < api.MaxErased && !m.internal:
			if e.near[m.ref] = true; len(e.nearShown) < api.ErasedShown {
				e.nearShown = append(e.nearShown, nearMatch{m.ref, strings.Join(e.text.nearContexts(m), "  ")})
			}
		}
		return nil
	})
	return cmp.Or(err, e.filter.Err())
}

func (e *erasable) hasID(m *storedMessage) bool {
	return e.id == nil || e.id.In(&m.header) || e.id.Is(m.id()) || e.found.needsScan && string(norm.NFC.Bytes(m.id())) == norm.NFC.String(e.MessageID)
}

// mayMatch reports whether a message passes the filter, and has the texts at least as a near match. It counts the doubts.
func (e *erasable) mayMatch(m *storedMessage) bool {
	wide, exact := e.text.wide, e.text.exact
	if m.internal {
		return e.mayMatchInternal(m)
	}
	hasText, failure := true, ""
	if wide != nil {
		hasText = wide.In(&m.parts, m.flags)
		if hasText && !exact.In(&m.parts, m.flags) {
			failure = exact.Failure()
		} else if !hasText {
			failure = wide.Failure()
		}
	}
	inOtherFields := exact != nil && exact.InOtherFields(&m.parts) && !exact.In(&m.parts, m.flags)
	if !hasText && failure == "" && !inOtherFields {
		return false
	}
	before := e.filter.Undecoded().Bodies
	matches := e.filter.Match(m.Record, e.log.Time, e.log.Queues)
	switch {
	case hasText && !inOtherFields && failure == "" && !e.text.in(m): // a near match is no reason for a doubt
		return matches && (e.blind.published == nil || e.blind.published.Contains(uint64(m.LSN())))
	case !e.blind.admits(m, matches):
		return false
	case inOtherFields:
		e.unsearched++
	case failure != "" && e.filter.Undecoded().Bodies == before:
		e.filter.CountUndecoded(m.LSN(), failure)
	}
	return hasText
}

// mayMatchInternal is mayMatch for a record of the broker's own. Only the note of a duplicate can be selected, and only the virtual host and
// the range apply to it.
func (e *erasable) mayMatchInternal(m *storedMessage) bool {
	host, _ := e.log.VHostName(m.VHost())
	exact := e.text.exact
	if len(e.VHosts) > 0 && !slices.Contains(e.VHosts, host) || e.filter.Before(m.LSN(), e.log.Time) || e.filter.Past(m.LSN(), e.log.Time) ||
		exact != nil && !exact.In(&m.parts, m.flags) {
		return false
	}
	if m.duplicate == nil && exact != nil {
		e.internal[m.ref] = true
	}
	return m.duplicate != nil && (exact != nil || e.id != nil) && e.blind.published == nil
}

// each visits the messages in a range of records. It may skip those that lack the family's keys, or that scan rules out. With a scan,
// which may be nil, its filter says where the cold messages begin.
func (e *erasable) each(from, last segment.LSN, scan *logscan.Scan, visit func(*storedMessage) error) error {
	coldRange := segment.Range{From: from, To: last}
	if scan != nil {
		coldRange.From = 1
	}
	switch coldEnd := e.log.ColdEnd(); {
	case !e.found.needsScan:
		if coldEnd >= coldRange.From { // a trail cannot skip there
			e.log.Begin(max(from, e.log.Log.First()))
			e.log.MergeCold(coldRange)
			if err := e.visitAll(e.log.NextMessage, from, coldEnd, visit); err != nil {
				return err
			}
			from = max(from, coldEnd+1)
		}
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

// storedMessage is a reader's current message. Of a prepared transaction, it is the message that the record wraps.
type storedMessage struct {
	segment.Record
	parts  segment.Publish
	header amqp.Header
	flags  segment.Flags
	queues []segment.QueueID

	ref       storedRef
	hashed    uint64 // see content; 0 until it is needed
	logged    int64  // when the log took it in, in ms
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
	*m = storedMessage{Record: r, parts: p, flags: r.Flags(), queues: log.Queues, link: link, ref: storedRef{lsn: r.LSN()}, logged: log.Time.UnixMilli()}
	if offset := render.OffsetOf(&p); offset != nil && log.Bundle() != nil {
		m.ref.offset, m.ref.inBundle = *offset, true
	}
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
