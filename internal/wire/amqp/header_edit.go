package amqp

import "encoding/binary"

// AppendWithShortstr appends to dst the payload with one shortstr property set to value; the other
// octets stay as they are (WIRE-11).
func (h *Header) AppendWithShortstr(dst []byte, p Property, value string) []byte {
	dst, rest := h.appendUpTo(dst, p, true)
	dst = AppendShortstr(dst, value)
	return append(dst, rest...)
}

// AppendWithHeaders appends to dst the payload with the given headers table, which is given without its
// length.
func (h *Header) AppendWithHeaders(dst []byte, table RawTable) []byte {
	dst, rest := h.appendUpTo(dst, PropertyHeaders, true)
	dst = table.Append(dst)
	return append(dst, rest...)
}

// AppendWithEncoded appends to dst the payload with one property set to a value that is already encoded.
func (h *Header) AppendWithEncoded(dst []byte, p Property, value []byte) []byte {
	dst, rest := h.appendUpTo(dst, p, true)
	return append(append(dst, value...), rest...)
}

// AppendWithout appends to dst the payload without a property.
func (h *Header) AppendWithout(dst []byte, p Property) []byte {
	dst, rest := h.appendUpTo(dst, p, false)
	return append(dst, rest...)
}

// appendUpTo appends what stands before a property, with its flag as given, and returns what stands
// behind it.
func (h *Header) appendUpTo(dst []byte, p Property, present bool) (appended, rest []byte) {
	flags := h.Flags &^ p
	if present {
		flags |= p
	}
	where := h.locate(p)
	dst = append(dst, h.Raw[:contentHeadSize]...)
	dst = binary.BigEndian.AppendUint16(dst, uint16(flags))
	dst = append(dst, h.Raw[listStart:where.from]...)
	return dst, h.Raw[where.to:]
}

// AppendWithFields appends to dst a payload with more fields at the end of its headers table, and without those of some names. It is for
// payloads that [ParseHeader] has accepted before, and reads no further than the table. If that cannot be read, ok is false.
func AppendWithFields(dst, payload []byte, fields RawTable, without ...string) (appended []byte, ok bool) {
	if len(payload) < listStart {
		return dst, false
	}
	s := propertyScanner{raw: payload, off: listStart, flags: Property(binary.BigEndian.Uint16(payload[contentHeadSize:]))}
	s.shortstr(PropertyContentType)
	s.shortstr(PropertyContentEncoding)
	before := s.off
	table := s.table()
	if s.off > len(payload) {
		return dst, false
	}
	appended = append(append(dst, payload[:before]...), 0, 0, 0, 0)
	start := len(appended)
	if table.from < table.to {
		var err error
		if appended, err = RawTable(payload[table.from:table.to]).AppendWithout(appended, without...); err != nil {
			return dst, false
		}
	}
	appended = append(appended, fields...)
	binary.BigEndian.PutUint16(appended[len(dst)+contentHeadSize:], uint16(s.flags|PropertyHeaders))
	binary.BigEndian.PutUint32(appended[start-4:], uint32(len(appended)-start))
	return append(appended, payload[s.off:]...), true
}
