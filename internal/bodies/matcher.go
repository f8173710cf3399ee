package bodies

import (
	"bytes"
	"encoding/json"
	"slices"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/millrace-mq/millrace/internal/message/msgfield"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
)

// Matcher tests one message at a time. It decodes the body when a test first needs it, so a message that other tests reject is neither
// decoded nor counted.
type Matcher struct {
	Decoder
	// IncludeUnread lets a selector take the fields of an unreadable body for NULL. Otherwise such a body fails a test for NULL.
	IncludeUnread bool
	// PlainUnless, unless it is nil, lets a selector take a body that states no format and is not JSON for plain bytes, which have no
	// fields. Such a body counts as unread only if it has one of these texts.
	PlainUnless [][]byte

	header, stored []byte
	parsed         amqp.Header // zero until a test needs it, and if it is malformed
	body           Body
	decoded        bool
	unread         string
	evaluator      selector.Evaluator[*selectable]
	envelope       Envelope
	readFields     bool // the current selector has read the body
}

// Begin starts on a message, which must stay valid during its tests.
func (m *Matcher) Begin(header, body []byte) {
	m.header, m.stored, m.parsed.Raw, m.decoded, m.unread = header, body, nil, false, ""
}

// Header returns the message's properties, and whether they are well-formed. Otherwise there are none.
func (m *Matcher) Header() (_ *amqp.Header, ok bool) {
	return &m.parsed, m.parsed.Raw != nil || m.parsed.Parse(m.header) == nil
}

// Body returns the message's text.
func (m *Matcher) Body() *Body {
	if m.decoded {
		return &m.body
	}
	m.body = Body{}
	m.body.Data, m.decoded = m.stored, true
	switch h, ok := m.Header(); {
	case !ok:
	case m.IsPlain(m.header, m.stored) && (IsASCII(m.stored) || utf8.Valid(m.stored)):
		m.body.Unpacked, m.body.labelledJSON = m.stored, m.labels.last.isJSON
	default:
		m.body = m.Decode(h, m.stored)
	}
	return &m.body
}

// Work estimates what decoding the message has cost, in bytes.
func (m *Matcher) Work() int {
	switch {
	case !m.decoded:
		return 0
	case m.body.Note != "" && m.body.Unread != "": // it may have reached a limit
		return max(len(m.body.Data), m.limit()/16)
	}
	return len(m.body.Data)
}

// Unread says why a test of the message was inconclusive. It is empty if none was.
func (m *Matcher) Unread() string { return m.unread }

// ForgetUnread disregards the tests so far.
func (m *Matcher) ForgetUnread() { m.unread = "" }

// Doubt notes that the result of a caller's own test depends on the whole text. It reports whether that is missing.
func (m *Matcher) Doubt() bool {
	if reason := m.Body().Unread; reason != "" {
		m.unread = reason
	}
	return m.body.Unread != ""
}

// AnyText reports whether test holds for a reading of the body's text. sought is the text or pattern that test looks for. If that may have
// been copied from indented JSON, as 'log cat' prints it, the body is also read in that form.
func (m *Matcher) AnyText(sought []byte, test func([]byte) bool) bool {
	return m.AnyReading(m.Body().Data, test) || m.anyIndented(sought, test)
}

func (m *Matcher) anyIndented(sought []byte, test func([]byte) bool) bool {
	b := m.Body()
	if !bytes.Contains(sought, []byte(`": `)) && !bytes.Contains(sought, []byte("\n  ")) || len(b.Data) > m.limit() || !b.IsJSON() {
		return false
	}
	indented, ok := Indent(b.Data)
	return ok && m.AnyReading(indented, test)
}

// Indent formats valid JSON for people. It refuses to if that could make it much longer, as deep nesting does.
func Indent(data []byte) (_ []byte, ok bool) {
	const small, growth = 1 << 20, 16
	size, depth := 0, 0
	for i := 0; i < len(data); i++ {
		switch data[i] {
		case '"':
			for i++; i < len(data) && data[i] != '"'; i++ {
				if data[i] == '\\' {
					i++
				}
			}
		case '{', '[':
			depth++
			size += 4 * depth
		case '}', ']':
			depth--
		case ',':
			size += 2 * depth
		}
	}
	var out bytes.Buffer
	if size > max(small, growth*len(data)) || json.Indent(&out, data, "", "  ") != nil {
		return nil, false
	}
	return out.Bytes(), true
}

// Contains reports whether a reading of the body contains text. Bytes that are not UTF-8 are also looked for as they are stored.
func (m *Matcher) Contains(text []byte) bool {
	return m.Finds(text, func(reading []byte) bool { return bytes.Contains(reading, text) })
}

// Finds is [Matcher.Contains] with the caller's test of whether a reading has the text.
func (m *Matcher) Finds(text []byte, has func(reading []byte) bool) bool {
	if !utf8.Valid(text) && has(m.stored) || m.Holds(m.Body(), has) || m.anyIndented(text, has) {
		return true
	}
	m.Doubt()
	return false
}

// Envelope is what a selector sees of a message besides its properties and body.
type Envelope struct {
	Keys  amqp.Keys
	Flags segment.Flags
	Now   int64 // see [msgfield.Message]
}

// selectable is the current message as a selector sees it, with the decoded body.
type selectable Matcher

func (s *selectable) fields() msgfield.Message {
	header, _ := (*Matcher)(s).Header()
	fields := msgfield.New(s.envelope.Keys, header, s.envelope.Flags, nil)
	fields.Now = s.envelope.Now
	return fields
}

func (s *selectable) Header(name string) (selector.Value, int) { return s.fields().Header(name) }

func (s *selectable) ApplicationProperty(name string) (selector.Value, int) {
	return s.fields().ApplicationProperty(name)
}

func (s *selectable) Property(p selector.Property) (selector.Value, int) {
	return s.fields().Property(p)
}

func (s *selectable) Body() []byte {
	s.readFields = true
	return (*Matcher)(s).Body().Data
}

func (m *Matcher) resetEvaluator(e *Envelope) {
	m.envelope.Keys, m.envelope.Flags, m.envelope.Now, m.readFields = e.Keys, e.Flags, e.Now, false
	m.evaluator.Reset((*selectable)(m))
	if m.Normalizes && m.evaluator.Normalize == nil {
		m.evaluator.Normalize = norm.NFC.String
	}
}

// Value returns a field as a selector sees it.
func (m *Matcher) Value(f selector.Field, e *Envelope) selector.Value {
	m.resetEvaluator(e)
	v := m.evaluator.Value(f)
	if m.readFields {
		m.Doubt()
	}
	return v
}

// Satisfies evaluates a selector. A nil selector matches.
func (m *Matcher) Satisfies(s *selector.Selector, e *Envelope) bool {
	m.resetEvaluator(e)
	matches := m.evaluator.Matches(s)
	if !m.readFields || matches && !s.TestsBodyForNull() { // no other value of a NULL field could change such a result
		return matches
	}
	switch {
	case m.Doubt():
	case m.evaluator.Work() > selector.MaxWork:
		m.unread = "the body is too long for the selector"
	case m.isPlainBytes():
		return matches && (m.IncludeUnread || !isBinary(m.body.Data) && !isBrokenJSON(m.body.Data, true))
	case isBinary(m.body.Data):
		m.unread = "the body is binary, and states no known format"
	case isBrokenJSON(m.body.Data, matches):
		m.unread = "the body is not valid JSON"
	default:
		return matches
	}
	return matches && m.IncludeUnread
}

func (m *Matcher) isPlainBytes() bool {
	return m.PlainUnless != nil && !m.body.labelledJSON &&
		!slices.ContainsFunc(m.PlainUnless, func(text []byte) bool { return bytes.Contains(m.body.Data, text) })
}

// isBinary reports whether a decoded body is neither JSON nor other text.
func isBinary(data []byte) bool {
	return !beginsAnObject(data) && (!utf8.Valid(data) || !isText(data))
}

// isBrokenJSON reports whether a text begins as an object or array does, but is not JSON. Unless it is thorough, it looks only at the end.
func isBrokenJSON(data []byte, thorough bool) bool {
	data = bytes.TrimSpace(bytes.TrimPrefix(data, []byte("\ufeff")))
	if len(data) == 0 || data[0] != '{' && data[0] != '[' {
		return false
	}
	return data[len(data)-1] != data[0]+2 || thorough && !json.Valid(data) // both kinds of brackets are two apart
}
