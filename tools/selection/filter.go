package selection

import (
	"fmt"
	"regexp"
	"slices"
	"time"

	"golang.org/x/text/unicode/norm"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

// Names finds names for the numbers in records; ok is false when one is not known.
type Names interface {
	QueueName(segment.QueueID) (name string, ok bool)
	VHostName(uint32) (name string, ok bool)
}

// Filter is a [logquery.Selection] ready for use.
type Filter struct {
	bounds
	source logquery.Selection
	names  Names
	log    logNames    // nil unless names come from a log
	reader readerNames // nil unless names follow the record that is being matched

	kinds      []history.Kind // none is all
	vhosts     []string
	queues     map[string]bool
	exchange   []string
	keys       *keyMatcher
	headers    []headerTest
	body       []byte
	bodyLike   *regexp.Regexp
	selector   *selector.Selector
	where      *expression
	unroutable bool
	text       bodies.Matcher
	undecoded  api.Undecoded
	outcomes   outcomeTest

	messages bool // a test that only a message can pass
	passed   bool // the current record has passed those tests: see MatchTested
	limit    uint64
	matched  uint64

	stop     <-chan struct{} // nil: nobody stops it
	patience time.Duration
	over     bool // nothing more is looked at
	err      error
}

// Compile makes a Filter of what the flags say. now is when --since counts from. The names are asked while records
// are matched, and may become more meanwhile. An error names the flag and says what is wrong with it.
func Compile(s *logquery.Selection, now time.Time, names Names) (*Filter, error) {
	f := &Filter{names: names, vhosts: s.VHosts, exchange: s.Exchange, unroutable: s.Unroutable, limit: s.Limit, patience: patience}
	f.source = *s
	f.log, _ = names.(logNames)
	f.reader, _ = names.(readerNames)
	formats, err := s.Decoding.Load()
	if err != nil {
		return nil, err
	}
	f.text.Formats, f.text.IncludeUnread, f.text.Normalizes = formats, s.IncludeUndecoded, s.Normalized
	if f.bounds, err = boundsOf(s, now); err != nil {
		return nil, err
	}
	if f.kinds, err = kindsOf(s); err != nil {
		return nil, err
	}
	if len(s.Queues) > 0 {
		f.queues = make(map[string]bool)
		for _, name := range s.Queues {
			f.queues[name] = true
		}
	}
	if len(s.Keys) > 0 {
		if f.keys, err = newKeyMatcher(f.composedAll(s.Keys)); err != nil {
			return nil, fmt.Errorf("--key: %w", err)
		}
		f.keys.composes = s.Normalized
	}
	for _, text := range s.Headers {
		test, err := parseHeaderTest(text)
		if err != nil {
			return nil, err
		}
		test.value, test.composes = f.composed(test.value), s.Normalized
		f.headers = append(f.headers, test)
	}
	if f.body = []byte(s.Body); s.Normalized {
		f.body = bodies.AppendNormal(nil, f.body)
	}
	if s.BodyLike != "" {
		if f.bodyLike, err = regexp.Compile(f.composed(s.BodyLike)); err != nil {
			return nil, fmt.Errorf("--body-regexp: %w", err)
		}
	}
	if err := f.compileSelector(); err != nil {
		return nil, fmt.Errorf("--selector: %w", err)
	}
	if err := f.compileOutcomes(); err != nil {
		return nil, err
	}
	if s.Where != "" {
		if f.where, err = compileExpression(f.composed(s.Where)); err != nil {
			return nil, fmt.Errorf("--where: %w", err)
		}
	}
	f.messages = len(f.exchange) > 0 || f.keys != nil || len(f.headers) > 0 || len(f.body) > 0 || f.bodyLike != nil || f.selector != nil ||
		f.TestsOutcomes()
	return f, nil
}

// composed returns a text in Unicode's form NFC if the selection is normalized. The filters for whole values compare that form.
func (f *Filter) composed(text string) string {
	if f.source.Normalized {
		return norm.NFC.String(text)
	}
	return text
}

func (f *Filter) composedAll(texts []string) (all []string) {
	for _, text := range texts {
		all = append(all, f.composed(text))
	}
	return all
}

// Start is the record to begin with; find returns the first that the log took in at a time or later.
func (f *Filter) Start(find func(time.Time) segment.LSN) segment.LSN {
	if !f.fromTime.IsZero() {
		return find(f.fromTime)
	}
	return max(f.from, 1)
}

// HasStart reports whether the selection has a start by number or time.
func (f *Filter) HasStart() bool { return f.from != 0 || !f.fromTime.IsZero() }

// Before reports whether a record, and so all before it, is before the start.
func (f *Filter) Before(lsn segment.LSN, when time.Time) bool {
	return lsn < f.from || when.Before(f.fromTime)
}

// Past reports whether a record, and so all behind it, is behind the end.
func (f *Filter) Past(lsn segment.LSN, when time.Time) bool {
	return f.to != 0 && lsn > f.to || !f.toTime.IsZero() && when.After(f.toTime)
}

// Done reports whether as many records have matched as were asked for, or the selection was ended early; see Err.
func (f *Filter) Done() bool { return f.over || f.limit > 0 && f.matched >= f.limit }

// Bounded reports whether the selection has an end by number or time.
func (f *Filter) Bounded() bool { return f.to != 0 || !f.toTime.IsZero() }

// Matched is how many records have matched.
func (f *Filter) Matched() uint64 { return f.matched }

// Failed is for how many records --where could not be evaluated, as when it compares what is not there with a number;
// they did not match. The error is that of the first.
func (f *Filter) Failed() (uint64, error) {
	if f.where == nil {
		return 0, nil
	}
	return f.where.failed, f.where.err
}

// Match reports whether a record is asked for, which the log took in at a time; queues are those of a publish.
func (f *Filter) Match(r segment.Record, when time.Time, queues []segment.QueueID) bool {
	kind, lsn, hidden := r.Kind(), r.LSN(), f.hiddenKind(r, queues)
	var matches bool
	switch {
	case f.Done() || f.messages && kind != segment.KindPublish && (kind != segment.KindSettle || !f.asksForSettles()) || !f.ofKind(r, hidden),
		f.reader != nil && f.reader.Hidden(),
		f.Before(lsn, when) || f.Past(lsn, when),
		f.unroutable && r.Flags()&segment.FlagUnroutable == 0,
		len(f.vhosts) > 0 && !f.ofVHost(r):
	case hidden == history.TransactionKind:
		matches = f.matchBranch(r, when, queues)
	case f.queues != nil && !f.ofQueue(r, queues):
	case hidden == history.InternalKind: // an expression such as reason == "drop" is about messages, unless --kind asks for these
		matches = !f.messages && (f.where == nil || len(f.kinds) > 0 && f.where.other(f, r, hidden, when))
	case kind == segment.KindPublish:
		matches = f.matchPublish(r, when, queues)
	default:
		matches = (f.where == nil || f.where.other(f, r, kind.String(), when)) && (!f.messages || f.matchSettled(r))
	}
	if matches {
		f.matched++
	}
	return matches
}

func (f *Filter) matchPublish(r segment.Record, when time.Time, queues []segment.QueueID) bool {
	if (!f.messages || f.passed) && f.where == nil && !f.TestsOutcomes() {
		return true
	}
	p, err := history.MaskBody(r).Publish()
	if err != nil {
		return false
	}
	defer f.countUnread(r.LSN())
	return f.matchMessage(r.LSN(), &p, r.Flags()) && (f.where == nil || f.where.message(f, r, r.Kind().String(), &p, when, queues)) &&
		f.matchOutcomes(f.outcomes.log, 0, &p)
}

// matchMessage applies the tests that only a message can pass.
func (f *Filter) matchMessage(lsn segment.LSN, p *segment.Publish, flags segment.Flags) bool {
	f.text.Begin(p.Header, p.Body)
	switch {
	case len(f.exchange) > 0 && !f.matchExchange(p),
		f.keys != nil && !f.keys.match(p, flags),
		len(f.headers) > 0 && !f.matchHeaders(p.Header),
		len(f.body) > 0 && !f.text.Contains(f.body),
		f.selector != nil && !f.satisfies(f.selector, p, flags),
		f.bodyLike != nil && !f.matchBody(lsn):
		return false
	}
	return true
}

// matchExchange tests the exchange that a message was published to, and the one that forwarded it.
func (f *Filter) matchExchange(p *segment.Publish) bool {
	if slices.Contains(f.exchange, string(amqp.Keys(p.Keys).Exchange())) {
		return true
	}
	link, _ := p.Link()
	return link.Exchange != "" && slices.Contains(f.exchange, link.Exchange)
}

func (f *Filter) ofVHost(r segment.Record) bool {
	name, ok := f.names.VHostName(r.VHost())
	return ok && slices.Contains(f.vhosts, name)
}

func (f *Filter) ofQueue(r segment.Record, queues []segment.QueueID) bool {
	switch r.Kind() {
	case segment.KindPublish:
		return slices.ContainsFunc(queues, f.isQueue) || f.reader != nil && f.reader.RestoredTo(f.queues)
	case segment.KindSettle:
		s, err := r.Settle()
		return err == nil && f.isQueue(s.Queue)
	case segment.KindRestore:
		restore, err := r.Restore()
		return err == nil && f.isQueue(restore.Queue)
	case segment.KindHorizon:
		h, err := r.Horizon()
		return err == nil && f.isQueue(h.Queue)
	case segment.KindConsumer:
		change, err := amqp.RawTable(r.Payload()).Decode()
		id, ok := amqp.Int(change["queue"])
		return err == nil && ok && f.isQueue(segment.QueueID(id))
	}
	return false
}

func (f *Filter) isQueue(id segment.QueueID) bool {
	name, ok := f.names.QueueName(id)
	return ok && f.queues[name]
}

// logNames is implemented by [Names] that come from a log, such as [history.Topology]. Archives and brokers have only messages.
type logNames interface {
	IsBranchRecord(segment.Record, []segment.QueueID) bool
	Bookkeeping(segment.Record, []segment.QueueID) string
}

// readerNames is implemented by [Names] that are positioned at the record being matched. A bare topology has no position, so this
// cannot be part of logNames.
type readerNames interface {
	Hidden() bool // the user may not see the record
	RestoredTo(queues map[string]bool) bool
}

// hiddenKind returns the kind of a record that the log only stores like a message or its removal, and "" for all others.
func (f *Filter) hiddenKind(r segment.Record, queues []segment.QueueID) string {
	switch {
	case f.log == nil:
	case f.log.IsBranchRecord(r, queues):
		return history.TransactionKind
	case f.log.Bookkeeping(r, queues) != "":
		return history.InternalKind
	}
	return ""
}

// matchBranch tests a record of a prepared transaction. The tests for messages apply to a held message, and the kind publish never does.
func (f *Filter) matchBranch(r segment.Record, when time.Time, queues []segment.QueueID) bool {
	b, err := history.ReadBranchRecord(r)
	if err != nil || !b.IsHeld() {
		return !f.messages && f.toQueues(queues) && (f.where == nil || f.where.other(f, r, history.TransactionKind, when))
	}
	p, flags, routed := b.Message()
	if !f.toQueues(queues) && !f.toQueues(routed) || f.TestsOutcomes() { // only its copy at the commit has an outcome
		return false
	}
	defer f.countUnread(r.LSN())
	return f.matchMessage(r.LSN(), &p, flags) && (f.where == nil || f.where.message(f, r, history.TransactionKind, &p, when, routed))
}

func (f *Filter) toQueues(queues []segment.QueueID) bool {
	return f.queues == nil || slices.ContainsFunc(queues, f.isQueue)
}
