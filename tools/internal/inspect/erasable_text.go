package inspect

import (
	"bytes"
	"strings"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/internal/search"
)

// namedText tests the texts of an erasure. A message that has them only as a search finds them is a near match, and stays.
type namedText struct {
	exact, wide *search.Term // nil without a text
	body        []byte       // of --body, for which the filter is the wide test
	partial     bool
	matcher     bodies.Matcher
}

func compileNamedText(q *logquery.Query) (t *namedText, err error) {
	t = &namedText{body: bodies.AppendNormal(nil, []byte(q.Body)), partial: q.Partial}
	t.matcher.Normalizes = true
	if t.matcher.Formats, err = q.Decoding.Load(); err != nil || len(q.Phrases) == 0 {
		return t, err
	}
	var phrases []string
	for _, text := range q.Phrases {
		phrases = append(phrases, search.Unquote(text))
	}
	t.exact, err = search.CompilePhrases(phrases, search.Options{Partial: true, Whole: !q.Partial, Normalized: true, Formats: t.matcher.Formats})
	if err == nil {
		t.wide = t.exact.Widened()
	}
	return t, err
}

// in reports whether a message has the texts as they were named.
func (t *namedText) in(m *storedMessage) bool {
	return (t.exact == nil || t.exact.In(&m.parts, m.flags)) && (len(t.body) == 0 || t.inBody(m, t.partial, func([]byte, int) {}))
}

// inBody applies --body, and calls found with the place of the match.
func (t *namedText) inBody(m *storedMessage, partial bool, found func(reading []byte, start int)) bool {
	t.matcher.Begin(m.parts.Header, m.parts.Body)
	return t.matcher.Finds(t.body, func(reading []byte) bool {
		start := bytes.Index(reading, t.body)
		if !partial {
			start = bodies.IndexWhole(reading, t.body, bodies.Joiners)
		}
		if start >= 0 {
			found(reading, start)
		}
		return start >= 0
	})
}

// maxContexts is how many matches of one message are shown.
const maxContexts = 3

// contexts shows the matches of a selected message, each with its field and the text around it.
func (t *namedText) contexts(m *storedMessage) []string { return t.contextsOf(m, t.exact, t.partial) }

// nearContexts is contexts for a near match.
func (t *namedText) nearContexts(m *storedMessage) []string { return t.contextsOf(m, t.wide, true) }

func (t *namedText) contextsOf(m *storedMessage, term *search.Term, partial bool) []string {
	var matches []logquery.Match
	if len(t.body) > 0 {
		t.inBody(m, partial, func(reading []byte, start int) {
			matches = append(matches, search.NewMatch("body", nil, reading, start, start+len(t.body)))
		})
	}
	if term != nil {
		matches = append(matches, term.Matches(&m.parts, m.flags)...)
	}
	return describeMatches(matches...)
}

func describeMatches(matches ...logquery.Match) (all []string) {
	for _, match := range matches[:min(len(matches), maxContexts)] {
		all = append(all, strings.TrimSpace(match.Field+" "+match.Name)+": "+match.Before+match.Text+match.After)
	}
	return all
}

// orHeld lets the messages of prepared transactions pass a scan. Their records wrap them, which may hide a text.
type orHeld struct{ *search.Term }

var heldKeys = amqp.MakeKeys("", schema.BranchHeld.String())

// In implements [logscan.Term].
func (t orHeld) In(p *segment.Publish, flags segment.Flags) bool {
	return bytes.Equal(p.Keys, heldKeys) || t.InOtherFields(p) || t.Term.In(p, flags)
}

// Excludes implements [logscan.Term].
func (t orHeld) Excludes(r segment.Record) bool {
	p, _ := r.Publish() // a malformed one has no keys
	return !bytes.Equal(p.Keys, heldKeys) && t.Term.Excludes(r)
}
