package message

import (
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// Routing, dead-lettering and the API decode a message's headers, and a decoded value takes about 100 bytes however short it was. So both
// bytes and values are limited. Each way to move a message allows more than a publisher may send, because brokers and bridges add headers.

// SectionLimits bounds all of an AMQP 1.0 message but the content of its body.
type SectionLimits struct{ Bytes, Values int }

// The limits of publishers and of shovels. The stored form of either fits [amqp.MaxTransferHeader] and maxHeaderValues.
var (
	PublishedSections = SectionLimits{Bytes: 2 << 20, Values: 100_000}
	BridgedSections   = SectionLimits{Bytes: 2<<20 + 256<<10, Values: 140_000}
)

// maxHeaderValues bounds the values of a content header, which has those of AMQP 1.0 twice.
const maxHeaderValues = 300_000

// fewBytes is a size up to which sections need no counting. Arrays of empty items may hold more values, but each decoder limits those.
const fewBytes = 16 << 10

// Check refuses a message that exceeds the limits. Errors are *wire.Error.
func (l SectionLimits) Check(s *wire.Sections) error {
	size := len(s.MessageAnnotations) + len(s.Properties) + len(s.ApplicationProperties) + len(s.Footer)
	if s.BodyCode == wire.CodeData && s.BodyCount > 1 { // their framing is stored in a header
		for rest := s.Body; len(rest) > 0; {
			var section wire.Value
			section, rest, _ = wire.Split(rest)
			size += len(section) - len(section.Content().Data())
		}
	}
	if size <= fewBytes {
		return nil
	}
	if size > l.Bytes {
		return wire.Errorf(wire.MessageSizeExceeded, "the properties and annotations of the message take %d bytes; the limit is %d", size, l.Bytes)
	}
	if n := s.MessageAnnotations.Count() + s.Properties.Count() + s.ApplicationProperties.Count() + s.Footer.Count(); n > l.Values {
		return wire.Errorf(wire.MessageSizeExceeded, "the properties and annotations of the message have %d keys and values; the limit is %d", n, l.Values)
	}
	return nil
}

// CheckHeaderSize refuses a content header that would take too much memory to decode. Errors are *refusal.Error.
func CheckHeaderSize(h *amqp.Header) error {
	if len(h.Raw) <= maxHeaderValues { // a field takes at least a byte
		return nil
	}
	if len(h.Raw) > amqp.MaxTransferHeader {
		return headerTooLarge(len(h.Raw), amqp.MaxTransferHeader)
	}
	table, _ := h.Headers()
	s := sections.In(table)
	s.Check()
	n := countValues(amqp.Value{Type: 'F', Data: table}, 0) + s.Annotations.Count() + s.Properties.Count() + s.Application.Count() + s.Footer.Count()
	if n > maxHeaderValues {
		return refusal.Errorf(refusal.Precondition, "the headers of the message have %d keys and values; the limit is %d", n, maxHeaderValues)
	}
	return nil
}

func headerTooLarge(size, limit int) error {
	return refusal.Errorf(refusal.Precondition, "the properties and headers of the message take %d bytes; the limit is %d", size, limit)
}

// countValues returns how many values and keys v consists of. For deeply nested values it returns an upper bound.
func countValues(v amqp.Value, depth int) int {
	n := 1
	if depth > wire.MaxDepth {
		return n + len(v.Data)
	}
	for items, _ := v.Array(); items.Next(); {
		n += countValues(items.Value(), depth+1)
	}
	table, _ := v.Table()
	for fields := table.Scan(); fields.Next(); {
		n += 1 + countValues(fields.Value(), depth+1)
	}
	return n
}
