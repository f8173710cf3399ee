package message

import (
	"bytes"
	"encoding/binary"
	"math"
	"strconv"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/segment"
)

const (
	// maxHeader010 bounds the stored content header. It then fits the default frame of AMQP 0-9-1, as an import needs.
	maxHeader010 = 120 << 10
	// smallHeader fits the smallest frame of AMQP 0-9-1. A larger content header gets x-native, whose flag lets a delivery shorten it.
	smallHeader = 3 << 10
	// firstMilliseconds is the lowest timestamp that is taken for milliseconds, as the Java client sends them. It is in 1973, or in seconds
	// after the year 5000.
	firstMilliseconds = 100_000_000_000
)

// Message makes the message that a transfer publishes. header is the payload of its header segment, which may be missing. p borrows from
// the arguments and from a until it is published. Errors are *refusal.Error.
func (a *AMQP010) Message(p *Message, destination, header []byte, body [][]byte, now int64) error {
	if len(header) > maxHeader010 {
		return headerTooLarge(len(header), maxHeader010)
	}
	var h amqp010.Header
	if err := h.Decode(header); err != nil {
		return refusal.Errorf(refusal.Malformed, "%v", err)
	}
	if h.Delivery.Immediate {
		return refusal.Errorf(refusal.NotImplemented, "the delivery property immediate is not supported")
	}
	if n := len(h.Message.UserID); n > math.MaxUint8 {
		return refusal.Errorf(refusal.Forbidden, "user-id has %d bytes; it must be the name of the authenticated user", n)
	}
	*p = Message{Body: append(p.Body[:0], body...), Keys: p.Keys[:0], Time: now}
	p.Keys = append(append(p.Keys, byte(len(destination))), destination...)
	p.Keys = append(append(p.Keys, byte(len(h.Delivery.RoutingKey))), h.Delivery.RoutingKey...)

	var rest amqp010.Header
	raw, needsFlag := a.contentHeader(&h, &rest, p.Size())
	if rest.HasDelivery || rest.HasMessage || needsFlag || len(raw) > smallHeader {
		raw = a.withNative(raw, &h, &rest)
		p.Flags |= segment.FlagNative
	}
	if len(raw) > maxHeader010 {
		return headerTooLarge(len(raw), maxHeader010)
	}
	var err error
	if p.Header, err = amqp.ParseHeader(raw); err != nil {
		return Undecodable(err)
	}
	return nil
}

// headerWriter appends the properties of a content header, which must come in their order.
type headerWriter struct {
	buf   []byte
	flags amqp.Property
}

// shortstr appends a property unless it is nil. It returns the value if that is too long.
func (w *headerWriter) shortstr(p amqp.Property, value []byte) (tooLong []byte) {
	if len(value) > math.MaxUint8 {
		return value
	}
	if value != nil {
		w.flags |= p
		w.buf = append(append(w.buf, byte(len(value))), value...)
	}
	return nil
}

func (w *headerWriter) uint8(p amqp.Property, value amqp010.Optional[uint8]) {
	if value.Set {
		w.flags |= p
		w.buf = append(w.buf, value.Value)
	}
}

// contentHeader converts h, and puts into rest what a delivery could not restore. needsFlag says that the message has a CC or BCC header,
// which routes it unless it has [segment.FlagNative].
func (a *AMQP010) contentHeader(h, rest *amqp010.Header, bodySize int) (raw []byte, needsFlag bool) {
	d, m, restD, restM := &h.Delivery, &h.Message, &rest.Delivery, &rest.Message
	w := headerWriter{buf: amqp.AppendHeader(a.header[:0], uint64(bodySize), &amqp.Properties{})}
	flagsAt := len(w.buf) - 2
	var text [64]byte

	w.shortstr(amqp.PropertyContentType, m.ContentType)
	w.shortstr(amqp.PropertyContentEncoding, m.ContentEncoding)
	if m.ApplicationHeaders != nil {
		w.flags |= amqp.PropertyHeaders
		w.buf, restM.ApplicationHeaders, needsFlag = a.appendTable(w.buf, m.ApplicationHeaders)
	}
	w.uint8(amqp.PropertyDeliveryMode, d.DeliveryMode)
	w.uint8(amqp.PropertyPriority, d.Priority)
	restM.CorrelationID = w.shortstr(amqp.PropertyCorrelationID, m.CorrelationID)
	if to := m.ReplyTo.Value; len(to.Exchange) > 0 {
		w.shortstr(amqp.PropertyReplyTo, append(append(append(text[:0], to.Exchange...), '/'), to.RoutingKey...))
	} else if len(to.RoutingKey) > 0 {
		w.shortstr(amqp.PropertyReplyTo, to.RoutingKey)
	}
	if to := m.ReplyTo.Value; to.Exchange == nil || len(to.Exchange) > 0 || len(to.RoutingKey) == 0 || hasPrefix(to.RoutingKey, exchangesPrefix) {
		restM.ReplyTo = m.ReplyTo
	}
	if d.TTL.Value > 0 {
		w.shortstr(amqp.PropertyExpiration, strconv.AppendUint(text[:0], min(d.TTL.Value, maxExpiration), 10))
	} else {
		restD.TTL = d.TTL // as in Qpid, 0 means that the message does not expire
	}
	if m.MessageID.Set {
		w.shortstr(amqp.PropertyMessageID, sections.AppendUUID(text[:0], m.MessageID.Value[:]))
	}
	if seconds := d.Timestamp.Value; d.Timestamp.Set {
		if seconds >= firstMilliseconds {
			seconds, restD.Timestamp = seconds/1000, d.Timestamp
		}
		w.flags |= amqp.PropertyTimestamp
		w.buf = binary.BigEndian.AppendUint64(w.buf, seconds)
	}
	if len(m.UserID) > 0 {
		w.shortstr(amqp.PropertyUserID, m.UserID)
	} else {
		restM.UserID = m.UserID
	}
	restM.AppID = w.shortstr(amqp.PropertyAppID, m.AppID)
	binary.BigEndian.PutUint16(w.buf[flagsAt:], uint16(w.flags))
	keep(&a.header, w.buf)

	restD.DiscardUnroutable, restD.Expiration, restD.ResumeID, restD.ResumeTTL = d.DiscardUnroutable, d.Expiration, d.ResumeID, d.ResumeTTL
	if len(d.RoutingKey) == 0 {
		restD.RoutingKey = d.RoutingKey
	}
	restM.ContentLength = m.ContentLength
	rest.HasDelivery = restD.DiscardUnroutable || restD.TTL.Set || restD.Timestamp.Set || restD.Expiration.Set || restD.RoutingKey != nil ||
		restD.ResumeID != nil || restD.ResumeTTL.Set
	rest.HasMessage = hasFields(restM) || h.HasMessage && !hasFields(m)
	return w.buf, needsFlag
}

func hasFields(m *amqp010.MessageProperties) bool {
	return m.ContentLength.Set || m.MessageID.Set || m.CorrelationID != nil || m.ReplyTo.Set || m.ContentType != nil ||
		m.ContentEncoding != nil || m.UserID != nil || m.AppID != nil || m.ApplicationHeaders != nil
}

// appendTable appends the headers table, with its length, that application headers convert to. rest has the entries that would come back
// changed or not at all; it is nil if there are none.
func (a *AMQP010) appendTable(dst []byte, headers amqp010.Map) (_ []byte, rest amqp010.Map, hasCopies bool) {
	dst = append(dst, 0, 0, 0, 0)
	start := len(dst)
	rest = a.entries[:0]
	for name, v := range headers.All() {
		hasCopies = hasCopies || string(name) == HeaderCopies || string(name) == HeaderBlindCopies
		field, ok := appendField010(dst, name, v)
		if !ok || !a.roundTrips(field[len(dst):], v) {
			rest = rest.Add(name, v)
		}
		if ok {
			dst = field
		}
	}
	keep(&a.entries, rest)
	if len(rest) == 0 {
		rest = nil
	}
	return endSize(dst, start), rest, hasCopies
}

// roundTrips reports whether converting v to a field and back gives v.
func (a *AMQP010) roundTrips(field amqp.RawTable, v amqp010.Value) bool {
	if fieldTypes[v.Type] != 0 {
		return true
	}
	s := field.Scan()
	s.Next()
	back, ok := appendEntryValue(a.back[:0], s.Value(), 1)
	published := v.Append(a.value[:0])
	keep(&a.back, back)
	keep(&a.value, published)
	return ok && bytes.Equal(back, published)
}

// withNative returns a content header with an x-native header for rest, which is part of h.
func (a *AMQP010) withNative(raw []byte, h, rest *amqp010.Header) []byte {
	if h.Message.ApplicationHeaders != nil && rest.Message.ApplicationHeaders == nil && len(h.Message.ApplicationHeaders) <= 4 {
		// With x-native the table is there in any case, so it cannot tell an empty map from none.
		rest.HasMessage, rest.Message.ApplicationHeaders = true, amqp010.Map{}
	}
	first := byte(xnative.AMQP010)
	if h.Delivery.DeliveryMode.Value == amqp.Persistent {
		first |= 1 // versions without AMQP 0-10 take this byte for MQTT's, and its low bits for the QoS
	}
	value := rest.Append(append(a.value[:0], 0, 0, first))
	field := sections.AppendBytes(a.back[:0], xnative.Name, 'S', value)
	raw, _ = amqp.AppendWithFields(a.segment[:0], raw, field)
	keep(&a.value, value)
	keep(&a.back, field)
	keep(&a.segment, raw)
	return raw
}
