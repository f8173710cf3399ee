package sections

import (
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// The headers in which a message keeps what its conversion to AMQP 0-9-1 may lose. A section is stored whole, with its descriptor.
const (
	Prefix = "x-amqp-1.0-"

	HeaderAnnotations = Prefix + "message-annotations"
	HeaderProperties  = Prefix + "properties"
	HeaderApplication = Prefix + "app-properties"
	HeaderFooter      = Prefix + "footer"
	// HeaderFraming holds the bytes that precede the payload of each data section. It is empty for a message without a body.
	HeaderFraming = Prefix + "body"
	// HeaderOrigin identifies the publisher, for subscribers that do not want their own messages.
	HeaderOrigin = Prefix + "origin"
	// HeaderFailures counts the deliveries that failed before a message was dead-lettered.
	HeaderFailures = Prefix + "failures"
	// HeaderShown holds a [Set]: the sections that consumers of AMQP 0-9-1 get. It also marks the stored form in an archive or a transfer.
	HeaderShown = Prefix + "shown"
)

// EncodedBody is the type property of a message whose body consists of encoded sections.
const EncodedBody = "amqp-1.0"

// Set is a set of sections.
type Set uint8

// The members of a Set.
const (
	Annotations Set = 1 << iota
	Properties
	Application
	Footer
)

// IsHeader reports whether a header belongs to the stored form.
func IsHeader(name []byte) bool {
	return len(name) > len(Prefix) && string(name[:len(Prefix)]) == Prefix
}

// Stored holds the values of those headers. It borrows from the table, and its sections have not been checked.
type Stored struct {
	Annotations, Properties, Application, Footer wire.Value

	Framing    []byte
	HasFraming bool
	Origin     []byte
	Failures   uint32
	Shown      Set
	Marked     bool // the table has HeaderShown
}

// In returns the stored form in a headers table.
func In(table amqp.RawTable) (s Stored) {
	for fields := table.Scan(); fields.Next(); {
		if IsHeader(fields.Key()) {
			s.Note(fields.Key(), fields.Value())
		}
	}
	return s
}

// Note takes the value of a header for which [IsHeader] is true.
func (s *Stored) Note(name []byte, v amqp.Value) {
	switch string(name) {
	case HeaderAnnotations:
		s.Annotations = v.Data
	case HeaderProperties:
		s.Properties = v.Data
	case HeaderApplication:
		s.Application = v.Data
	case HeaderFooter:
		s.Footer = v.Data
	case HeaderFraming:
		s.Framing, s.HasFraming = v.Data, true
	case HeaderOrigin:
		s.Origin = v.Data
	case HeaderFailures:
		n, _ := v.Int()
		s.Failures = uint32(n)
	case HeaderShown:
		n, _ := v.Int()
		s.Shown, s.Marked = Set(n), true
	}
}

// Check forgets each section that does not decode, or is not of the type that its header names.
func (s *Stored) Check() {
	check := func(section *wire.Value, want wire.Code) {
		_, rest, err := wire.Split(*section)
		var parsed wire.Sections
		if err != nil || len(rest) > 0 || parsed.Parse(*section) != nil {
			*section = nil
		} else if code, _ := section.Code(); code != want {
			*section = nil
		}
	}
	check(&s.Annotations, wire.CodeMessageAnnotations)
	check(&s.Properties, wire.CodeProperties)
	check(&s.Application, wire.CodeApplicationProperties)
	check(&s.Footer, wire.CodeFooter)
}

// AppendTo appends the headers to a table, and HeaderShown if there are any.
func (s *Stored) AppendTo(table []byte) []byte {
	start := len(table)
	if len(s.Annotations) > 0 {
		table = AppendBytes(table, HeaderAnnotations, 'x', s.Annotations)
	}
	if len(s.Properties) > 0 {
		table = AppendBytes(table, HeaderProperties, 'x', s.Properties)
	}
	if len(s.Application) > 0 {
		table = AppendBytes(table, HeaderApplication, 'x', s.Application)
	}
	if s.HasFraming {
		table = AppendBytes(table, HeaderFraming, 'x', s.Framing)
	}
	if len(s.Footer) > 0 {
		table = AppendBytes(table, HeaderFooter, 'x', s.Footer)
	}
	if len(s.Origin) > 0 {
		table = AppendBytes(table, HeaderOrigin, 'S', s.Origin)
	}
	if s.Failures > 0 {
		table = amqp.AppendUint32Field(table, HeaderFailures, s.Failures)
	}
	if len(table) == start {
		return table
	}
	return append(append(append(table, byte(len(HeaderShown))), HeaderShown...), 'B', byte(s.Shown))
}

// AppendBytes appends a field whose value has a length: a string, a byte array, an array or a table.
func AppendBytes[K ~string | ~[]byte](table []byte, name K, tag byte, value []byte) []byte {
	n := len(value)
	table = append(append(table, byte(len(name))), name...)
	return append(append(table, tag, byte(n>>24), byte(n>>16), byte(n>>8), byte(n)), value...)
}
