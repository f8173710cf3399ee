package selection

import (
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/outcome"
)

// Field is a name of the selector language: a header, a property, a field of the body or one of the outcome. It is immutable.
type Field struct {
	Name    string         // as it was typed
	Outcome *outcome.Field // nil for a field of the message
	selector.Field
}

// ParseField parses the name of a field.
func ParseField(name string) (f Field, err error) {
	f.Name = name
	f.Field, err = selector.ParseField(name, outcomeVariables(nil, func(used *outcome.Field) { f.Outcome = used }))
	return f, err
}

// FieldReader reads the fields of one message at a time. It is not safe for concurrent use.
type FieldReader struct {
	text     bodies.Matcher
	envelope bodies.Envelope
}

// FieldReader returns a new reader that decodes bodies as the filter does.
func (f *Filter) FieldReader() *FieldReader {
	r := new(FieldReader)
	r.text.Formats = f.text.Formats
	return r
}

// Begin starts on a message, which must stay valid while its values are used.
func (r *FieldReader) Begin(p *segment.Publish, flags segment.Flags) {
	r.text.Begin(p.Header, p.Body)
	r.envelope.Keys, r.envelope.Flags = p.Keys, flags
}

// Value returns the value of a field that is not one of the outcome.
func (r *FieldReader) Value(f *Field) selector.Value { return r.text.Value(f.Field, &r.envelope) }

// Unread says why the body could not be decoded, if a field has needed it.
func (r *FieldReader) Unread() string { return r.text.Unread() }
