package message

import (
	"math"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

// A message of AMQP 1.0 is stored as its conversion to AMQP 0-9-1, so routing, selectors, dead letters and the tools treat it like any
// other. Its body is the payload of its data sections. Its other sections are kept as they came in further headers: see package sections.
//
// With [segment.FlagAMQP1] the broker has written those headers, and a delivery copies them. Without it they come from a client, which may
// have changed the message since, or made them up: see amqp1_merge.go.

// The annotations that stand for properties and headers of AMQP 0-9-1, and those that only the broker sets.
const (
	annotationCopies     = "x-cc"
	annotationType       = "x-basic-type"
	annotationClusterID  = "x-basic-cluster-id"
	annotationHeaders    = "x-opt-headers"
	annotationExchange   = "x-exchange"
	annotationRoutingKey = "x-routing-key"
	annotationDeaths     = "x-opt-deaths"
)

// headerMessageID holds a message-id that is binary or too long for the property.
const headerMessageID = "x-message-id"

// AMQP1 converts messages of AMQP 1.0 to and from the stored form. The zero value is ready for use, by one goroutine. Its settings must not
// change once it is in use.
type AMQP1 struct {
	// DurableDefault makes a message durable if its header does not say (A1-HEAD-01).
	DurableDefault bool
	// OmitSections keeps the sections from consumers of AMQP 0-9-1 even if the conversion loses something (A1-CONV-14).
	OmitSections bool

	// Scratch memory: a content header, values on their way into a property, and the sections made from a content header.
	header, text                         []byte
	annotations, properties, application []byte

	published lastPublished
	delivered lastDelivered
}

// maxScratch is the size of the largest buffer that is kept for the next message.
const maxScratch = 16 << 10

// keep stores used in *buffer unless it has grown large.
func keep(buffer *[]byte, used []byte) {
	if cap(used) <= maxScratch {
		*buffer = used
	}
}

func hasPrefix(name []byte, prefix string) bool {
	return len(name) >= len(prefix) && string(name[:len(prefix)]) == prefix
}

// isExtension reports whether a header corresponds to an annotation, not to an application property.
func isExtension(name []byte) bool { return hasPrefix(name, "x-") }

// isDeathSummary reports whether a name is one of x-first-death-* and x-last-death-*.
func isDeathSummary(name []byte) bool {
	return hasPrefix(name, "x-first-death-") || hasPrefix(name, "x-last-death-")
}

// isBrokerOnly reports whether only the broker may set an annotation (A1-MSG-05).
func isBrokerOnly(name []byte) bool {
	switch string(name) {
	case annotationExchange, annotationRoutingKey, annotationDeaths, headerDeliveryCount, headerAcquiredCount, headerRetryCount,
		headerStreamOffset:
		return true
	}
	return isDeathSummary(name)
}

// mayBeHeader reports whether a key of a section can name a header. Some names would change how the message is routed or stored.
func mayBeHeader(name []byte) bool {
	return len(name) <= math.MaxUint8 && string(name) != HeaderCopies && string(name) != HeaderBlindCopies && !sections.IsHeader(name)
}

// appendStored appends the headers of the stored form. A message whose body is encoded gets the mark of that form even without sections,
// so that it is still known to be from AMQP 1.0 after an import.
func appendStored(table []byte, s *sections.Stored, encoded bool) []byte {
	appended := s.AppendTo(table)
	if encoded && len(appended) == len(table) {
		return amqp.AppendField(table, sections.HeaderShown, uint8(0))
	}
	return appended
}

// mapWriter appends a section that holds a map.
type mapWriter struct {
	buf            []byte
	section, start int // where the section and its map begin in buf
	entries        int
}

func beginMap(dst []byte, code wire.Code) mapWriter {
	buf, start := wire.BeginCompound(wire.AppendDescriptor(dst, code))
	return mapWriter{buf: buf, section: len(dst), start: start}
}

// symbol begins an entry. The caller appends its value to the result, and assigns that to w.buf.
func (w *mapWriter) symbol(key string) []byte {
	w.entries++
	return wire.AppendSymbol(w.buf, key)
}

// add appends an encoded entry.
func (w *mapWriter) add(key, value wire.Value) {
	w.buf = append(append(w.buf, key...), value...)
	w.entries++
}

// end completes the section, or removes it if it has no entries.
func (w *mapWriter) end() []byte {
	if w.entries == 0 {
		return w.buf[:w.section]
	}
	return wire.EndMap(w.buf, w.start, w.entries)
}

// withoutKeys returns a copy of a section of annotations or application properties without the entries whose key is dropped.
func withoutKeys(section wire.Value, dropped func(name []byte) bool) wire.Value {
	code, _ := section.Code()
	w := beginMap(nil, code)
	for it := section.Content().Items(); it.Len() > 0; {
		key, value := it.Next(), it.Next()
		if name, _ := key.Text(); !dropped(name) {
			w.add(key, value)
		}
	}
	return w.end()
}

// ID returns the id by which the message is deduplicated, or nil. For AMQP 1.0 that includes ids which do not fit the property.
func (m *Message) ID() []byte {
	if m.Flags&segment.FlagAMQP1 == 0 || m.Header.Has(amqp.PropertyMessageID) {
		return m.Header.Shortstr(amqp.PropertyMessageID)
	}
	table, _ := m.Header.Headers()
	id, _, _ := table.Lookup(headerMessageID)
	return id.Data
}
