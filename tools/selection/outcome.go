package selection

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/spelling"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/outcome"
)

// Position is a reader's place at a message.
type Position interface {
	Record() segment.Record
	// Outcomes returns those that the user may see, with their publishers if asked for. The caller may change the result.
	Outcomes(publishers bool) []outcome.Outcome
}

// outcomeLog is implemented by [Names] that are positioned in a log. An archive has only messages.
type outcomeLog interface {
	Position
	// Settled yields the messages of a settle that the user may see, and nil for each range that lacks records.
	Settled(*segment.Settle) iter.Seq[Position]
}

// outcomeTest is the part of a Filter that tests what became of a message.
type outcomeTest struct {
	log         outcomeLog // nil unless the names come from a log
	selector    *selector.Selector
	publishers  bool // they are needed
	byPublisher bool // the selector tests them
	ofEnding    bool // the result or the consumer is needed

	current *outcome.Outcome // for the selector's variables
	passing []outcome.Outcome
	untold  Untold
}

// Untold counts the messages that were left out because the log cannot tell how they ended, or who handled them.
type Untold struct {
	Messages uint64
	First    segment.LSN
}

// Count counts a message.
func (u *Untold) Count(lsn segment.LSN) {
	if u.Messages++; u.First == 0 || lsn < u.First {
		u.First = lsn
	}
}

// Warning describes u for people.
func (u Untold) Warning() string {
	return fmt.Sprintf("the filter left out %s, from record %d on: the outcome or the consumer is not in the log, or you may not see it",
		units.Count(u.Messages, "message"), u.First)
}

// Untold returns the count so far.
func (f *Filter) Untold() Untold { return f.outcomes.untold }

// NeedsOutcomes reports whether a selection depends on later records than the message's own.
func NeedsOutcomes(s *logquery.Selection) bool {
	f := Filter{source: *s}
	return f.compileSelector() == nil && f.TestsOutcomes()
}

// TestsOutcomes is [NeedsOutcomes] for a compiled selection.
func (f *Filter) TestsOutcomes() bool {
	return f.outcomes.selector != nil || f.source.NamesConsumers()
}

// TestsPublishers reports whether the selector names a field of the publisher.
func (f *Filter) TestsPublishers() bool { return f.outcomes.byPublisher }

// TestsEndings reports whether the selection depends on how a message has left a queue.
func (f *Filter) TestsEndings() bool { return f.outcomes.ofEnding }

// ErrNoOutcomes refuses a valid selection by outcomes, because its source is no log.
var ErrNoOutcomes = errors.New("only a log has outcomes; use --acked-by, --rejected-by and the fields of outcome when you export the messages")

// compileOutcomes checks that the log can answer for outcomes, if the selection tests them.
func (f *Filter) compileOutcomes() error {
	f.outcomes.log, _ = f.names.(outcomeLog)
	switch {
	case slices.Contains(f.source.AckedBy, "") || slices.Contains(f.source.RejectedBy, ""):
		return errors.New("--acked-by and --rejected-by need a connection name, a consumer tag or a user")
	case f.TestsOutcomes() && f.outcomes.log == nil:
		return ErrNoOutcomes
	}
	f.outcomes.ofEnding = f.outcomes.ofEnding || f.source.NamesConsumers()
	return nil
}

// compileSelector parses --selector. One that names a field of the outcome is tested once for each queue.
func (f *Filter) compileSelector() error {
	t, named := &f.outcomes, false
	parsed, err := selector.ParseWith(f.composed(f.source.Selector), outcomeVariables(&t.current, func(field *outcome.Field) {
		named, t.publishers, t.ofEnding = true, t.publishers || field.OfPublisher, t.ofEnding || field.OfEnding
		t.byPublisher = t.publishers
	}))
	if f.source.Normalized {
		f.text.PlainUnless = quotedIn(f.source.Selector)
	}
	if err != nil || !named {
		f.selector = parsed
		return err
	}
	t.selector = parsed
	for _, field := range outcome.Fields { // with <>, a mistyped value would select everything
		for _, text := range parsed.TextsComparedWith(field.Name) {
			if field.Texts != nil && !slices.Contains(field.Texts, text) {
				return fmt.Errorf("%s.%s is never %.100q; choose from %s", outcome.Prefix, field.Name, text, strings.Join(field.Texts, ", "))
			}
		}
	}
	return nil
}

// quotedIn returns the texts that a selector has in quotes, or the parts of its patterns. The result is not nil.
func quotedIn(source string) [][]byte {
	texts := [][]byte{}
	for i, part := range bytes.Split([]byte(source), []byte("'")) {
		if part = bytes.Trim(part, "%"); i%2 == 1 && len(part) >= minQuoted {
			texts = append(texts, part)
		}
	}
	return texts
}

// minQuoted is the length of a text that random bytes are unlikely to have.
const minQuoted = 4

// outcomeVariables gives selectors the fields of *current. used is called for each that they name.
func outcomeVariables(current **outcome.Outcome, used func(*outcome.Field)) selector.Variables {
	return selector.Variables{Prefix: outcome.Prefix, Resolve: func(name string) (func() selector.Value, error) {
		nearest := &outcome.Fields[0]
		for i := range outcome.Fields {
			field := &outcome.Fields[i]
			if field.Name == name {
				used(field)
				return func() selector.Value { return field.Value(*current) }, nil
			}
			if distance(name, field.Name) < distance(name, nearest.Name) {
				nearest = field
			}
		}
		return nil, fmt.Errorf("unknown field %s.%s; did you mean %[1]s.%[3]s?", outcome.Prefix, name, nearest.Name)
	}}
}

// distance says how far a typed name is from a field's. One that only lacks the beginning or the end is near.
func distance(typed, name string) int {
	part := min(len(typed), len(name))
	return min(spelling.Distance(typed, name), 1+spelling.Distance(typed, name[:part]), 1+spelling.Distance(typed, name[len(name)-part:]))
}

// WantPublishers has [Filter.Outcomes] include the publishers. Call it before the first match.
func (f *Filter) WantPublishers() { f.outcomes.publishers = true }

// Outcomes returns the selected outcomes of the message that has just matched. The result is valid until the next match.
func (f *Filter) Outcomes() []outcome.Outcome {
	if !f.TestsOutcomes() {
		f.selectOutcomes(f.outcomes.log, 0)
	}
	return f.outcomes.passing
}

// selectOutcomes finds the outcomes in the selected queues, or in the only one unless that is 0.
func (f *Filter) selectOutcomes(at Position, only segment.QueueID) {
	f.outcomes.passing = at.Outcomes(f.outcomes.publishers)
	if f.queues != nil || only != 0 {
		f.outcomes.passing = slices.DeleteFunc(f.outcomes.passing, func(o outcome.Outcome) bool {
			return only != 0 && o.QueueID != only || f.queues != nil && !f.queues[o.QueueName()]
		})
	}
}

// matchOutcomes reports whether one outcome of a message passes all tests. only is as for selectOutcomes.
func (f *Filter) matchOutcomes(at Position, only segment.QueueID, p *segment.Publish) bool {
	if !f.TestsOutcomes() {
		return true
	}
	t, s, r := &f.outcomes, &f.source, at.Record()
	if t.selector != nil {
		f.text.Begin(p.Header, p.Body)
	}
	f.selectOutcomes(at, only)
	passing, doubtful := t.passing[:0], false
	for i := range t.passing {
		o := &t.passing[i]
		t.current = o
		handled := !s.NamesConsumers() || o.AckedBy(s.AckedBy) || o.RejectedBy(s.RejectedBy)
		if handled && (t.selector == nil || f.satisfies(t.selector, p, r.Flags())) {
			passing = append(passing, *o)
		} else {
			doubtful = doubtful || t.ofEnding && o.EverUntold()
		}
	}
	if t.passing = passing; doubtful && len(passing) == 0 {
		t.untold.Count(r.LSN())
	}
	return len(passing) > 0
}

// asksForSettles reports whether --kind names a kind of settles. The tests for messages then apply to their messages.
func (f *Filter) asksForSettles() bool {
	return f.outcomes.log != nil && slices.ContainsFunc(f.kinds, func(k history.Kind) bool { return k.Record == segment.KindSettle })
}

// matchSettled reports whether one message of a settle passes the tests for messages.
func (f *Filter) matchSettled(r segment.Record) bool {
	s, err := r.Settle()
	if err != nil {
		return false
	}
	lacking := false
	for at := range f.outcomes.log.Settled(&s) {
		if at == nil {
			lacking = true
			continue
		}
		m := at.Record()
		p, err := history.MaskBody(m).Publish()
		if err != nil {
			continue
		}
		matches := f.matchMessage(m.LSN(), &p, m.Flags()) && f.matchOutcomes(at, s.Queue, &p)
		f.countUnread(m.LSN())
		if matches {
			return true
		}
	}
	if lacking {
		f.outcomes.untold.Count(r.LSN())
	}
	return false
}
