package message

import (
	"math"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

// sectionsOf returns the sections of a message that did not come by AMQP 1.0, and whether its body consists of sections. The result
// borrows from h and a.
func (a *AMQP1) sectionsOf(keys amqp.Keys, h *amqp.Header, body []byte, flags segment.Flags) (s sections.Stored, encoded bool) {
	var claimed sections.Stored
	if h.Has(amqp.PropertyType) && string(h.Shortstr(amqp.PropertyType)) == sections.EncodedBody {
		table, _ := h.Headers()
		claimed = sections.In(table)
		encoded = !(claimed.HasFraming && fitsBody(claimed.Framing, len(body))) && isEncodedBody(body, len(claimed.Footer) == 0)
	}
	s, claims := a.convert(keys, h, flags, encoded)
	if claims {
		table, _ := h.Headers()
		claimed = sections.In(table)
		s = merge(claimed, s, keys, flags, encoded)
		s.Framing, s.HasFraming = claimed.Framing, claimed.HasFraming && fitsBody(claimed.Framing, len(body))
	}
	return s, encoded
}

// isEncodedBody reports whether data holds the sections of a body and nothing else, except perhaps a footer (A1-CONV-29).
func isEncodedBody(data []byte, footer bool) bool {
	var s wire.Sections
	if s.Parse(data) != nil || s.BodyCount == 0 {
		return false
	}
	return len(s.Body) == len(data) || footer && len(s.Body)+len(s.Footer) == len(data)
}

// convert makes sections of a content header (A1-CONV-20 to A1-CONV-30). claims reports whether it has headers that claim to hold
// sections; convert ignores them.
func (a *AMQP1) convert(keys amqp.Keys, h *amqp.Header, flags segment.Flags, encoded bool) (s sections.Stored, claims bool) {
	if h.Flags&^(amqp.PropertyDeliveryMode|amqp.PropertyPriority|amqp.PropertyExpiration) == 0 {
		return s, false
	}
	f := foreign{
		flags: flags, fromMQTT: xnative.FromMQTT(h, flags), textLimit: sections.MaxText,
		annotations: beginMap(a.annotations[:0], wire.CodeMessageAnnotations),
		application: beginMap(a.application[:0], wire.CodeApplicationProperties),
	}
	if f.fromMQTT {
		f.textLimit = math.MaxInt // user properties are always text
	}
	if f.hasType = h.Has(amqp.PropertyType) && !encoded; f.hasType {
		f.annotations.buf = appendText(f.annotations.symbol(annotationType), h.Shortstr(amqp.PropertyType), sections.MaxText)
	}
	if f.hasClusterID = h.Has(amqp.PropertyClusterID); f.hasClusterID {
		f.annotations.buf = appendText(f.annotations.symbol(annotationClusterID), h.Shortstr(amqp.PropertyClusterID), sections.MaxText)
	}
	table, _ := h.Headers()
	for fields := table.Scan(); fields.Next(); {
		f.header(fields.Key(), fields.Value())
	}
	f.endHeaders()
	s.Annotations, s.Application = f.annotations.end(), f.application.end()
	s.Properties = a.convertProperties(keys, h, &f)
	keep(&a.annotations, s.Annotations)
	keep(&a.application, s.Application)
	return s, f.claims
}

// foreign sorts the headers of one message into sections.
type foreign struct {
	flags                 segment.Flags
	fromMQTT              bool
	textLimit             int
	hasType, hasClusterID bool

	annotations, application mapWriter
	nested                   []byte // the entries of x-opt-headers
	nestedCount              int
	claims                   bool

	// Headers that are needed after all have been read; zero if absent.
	copies, ownCopies, ownNested                    amqp.Value
	messageID, correlationID, groupID, replyToTopic amqp.Value
}

func (f *foreign) header(name []byte, v amqp.Value) {
	native := f.flags&segment.FlagNative != 0
	switch {
	case !utf8.Valid(name):
	case isExtension(name):
		if f.extension(name, v) {
			f.annotate(name, v)
		}
	case !native && string(name) == HeaderBlindCopies:
	case !native && string(name) == HeaderCopies:
		f.copies = v
	case v.Type == 'A' || v.Type == 'F':
		if entry, ok := appendValue(wire.AppendString(f.nested, name), v, f.textLimit, 0); ok {
			f.nested = entry
			f.nestedCount++
		}
	default:
		f.application.buf, _ = appendValue(wire.AppendString(f.application.buf, name), v, f.textLimit, 0)
		f.application.entries++
	}
}

// extension notes an x- header that has a meaning, and reports whether it becomes an annotation now.
func (f *foreign) extension(name []byte, v amqp.Value) bool {
	switch string(name) {
	case headerMessageID:
		f.messageID = v
	case headerCorrelationID:
		f.correlationID = v
	case HeaderGroupID:
		f.groupID = v
	case headerReplyToTopic:
		f.replyToTopic = v
	case annotationCopies:
		f.ownCopies = v
		return false
	case annotationHeaders:
		f.ownNested = v
		return false
	case annotationType:
		return !f.hasType
	case annotationClusterID:
		return !f.hasClusterID
	case headerNative:
		return f.flags&segment.FlagNative == 0
	case headerDeaths:
		return f.flags&segment.FlagDeadLettered == 0 // the broker's own becomes x-opt-deaths
	}
	if sections.IsHeader(name) {
		f.claims = true
		return false
	}
	return !isBrokerOnly(name) && isASCII(name)
}

func (f *foreign) annotate(name []byte, v amqp.Value) {
	if buf, ok := appendValue(wire.AppendSymbol(f.annotations.buf, name), v, f.textLimit, 0); ok {
		f.annotations.buf = buf
		f.annotations.entries++
	}
}

// endHeaders adds x-cc and x-opt-headers. A header of either name counts only if there is nothing else to put there.
func (f *foreign) endHeaders() {
	if f.copies.Type == 0 {
		f.copies = f.ownCopies
	}
	if f.copies.Type != 0 {
		f.annotate([]byte(annotationCopies), f.copies)
	}
	if f.nestedCount > 0 {
		buf, start := wire.BeginCompound(f.annotations.symbol(annotationHeaders))
		f.annotations.buf = wire.EndMap(append(buf, f.nested...), start, f.nestedCount)
	} else if f.ownNested.Type != 0 {
		f.annotate([]byte(annotationHeaders), f.ownNested)
	}
}

// convertProperties returns the properties section, or nil if it would be empty.
func (a *AMQP1) convertProperties(keys amqp.Keys, h *amqp.Header, f *foreign) wire.Value {
	var p wire.Properties
	text, start := a.text[:0], 0
	set := func(field int, appended []byte) {
		text, p[field], start = appended, appended[start:], len(appended)
	}
	set(wire.MessageID, appendID(text, h.Shortstr(amqp.PropertyMessageID), f.messageID, false))
	set(wire.CorrelationID, appendID(text, h.Shortstr(amqp.PropertyCorrelationID), f.correlationID, f.fromMQTT))
	if h.Has(amqp.PropertyUserID) {
		set(wire.UserID, wire.AppendBinary(text, h.UserID()))
	}
	var address [64]byte
	var topic []byte
	if f.fromMQTT {
		topic, _ = f.replyToTopic.Longstr()
	}
	if replyTo := sections.AppendReplyAddress(address[:0], replyAddress(h, f.flags), topic, keys, f.flags); len(replyTo) > 0 {
		set(wire.ReplyTo, wire.AppendString(text, replyTo))
	}
	if name := h.Shortstr(amqp.PropertyContentType); name != nil && isASCII(name) {
		set(wire.ContentType, wire.AppendSymbol(text, name))
	}
	if name := h.Shortstr(amqp.PropertyContentEncoding); name != nil && isASCII(name) {
		set(wire.ContentEncoding, wire.AppendSymbol(text, name))
	}
	if seconds, ok := h.Timestamp(); ok {
		set(wire.CreationTime, wire.AppendTimestamp(text, milliseconds(uint64(seconds))))
	}
	group := h.Shortstr(amqp.PropertyAppID)
	if group == nil && f.groupID.Type == 'S' {
		group = f.groupID.Data
	}
	if group != nil && utf8.Valid(group) {
		set(wire.GroupID, wire.AppendString(text, group))
	}
	if len(text) == 0 {
		return nil
	}
	section := p.Append(a.properties[:0])
	keep(&a.text, text)
	keep(&a.properties, section)
	return section
}

// appendID appends a message-id or a correlation-id (A1-CONV-21), or nothing. header counts if the property is nil. MQTT's correlation
// data is binary.
func appendID(dst, property []byte, header amqp.Value, isBinary bool) []byte {
	switch {
	case property != nil:
	case header.Type == 'x' || header.Type == 'S' && isBinary:
		return wire.AppendBinary(dst, header.Data)
	case header.Type == 'S' && len(header.Data) > math.MaxUint8: // a short string would be in the property
		return appendText(dst, header.Data, math.MaxInt)
	default:
		return dst
	}
	const uuidConstructor = 0x98
	if appended, ok := sections.AppendParsedUUID(append(dst, uuidConstructor), property); ok {
		return appended
	}
	if isBinary || !utf8.Valid(property) {
		return wire.AppendBinary(dst, property)
	}
	return wire.AppendString(dst, property)
}
