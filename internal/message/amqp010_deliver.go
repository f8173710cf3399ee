package message

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

var plainTextType = []byte("text/plain")

// Deliver returns the payloads of the header and body segments for a stored message of any protocol. Their sizes depend on nothing but the
// record. header is valid until the next call, and body may borrow from the record.
func (a *AMQP010) Deliver(record segment.Record, redelivered bool, now int64) (header, body []byte, err error) {
	p, err := record.Publish()
	if err != nil {
		return nil, nil, err
	}
	stored, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return nil, nil, err
	}
	h := amqp010.Header{HasDelivery: true}
	d, flags := &h.Delivery, record.Flags()
	d.Redelivered = redelivered
	if d.Exchange, d.RoutingKey = amqp.Keys(p.Keys).Split(); len(d.RoutingKey) == 0 {
		d.RoutingKey = nil
	}
	d.Priority = amqp010.Optional[uint8]{Value: stored.Priority, Set: stored.Has(amqp.PropertyPriority)}
	d.DeliveryMode = amqp010.Optional[uint8]{Value: stored.DeliveryMode, Set: stored.Has(amqp.PropertyDeliveryMode)}
	if ms := ExpirationOf(&stored); ms >= 0 {
		waited := max(0, now-max(record.Time(), p.Due()))
		d.TTL = amqp010.Some(uint64(max(1, ms-waited)))
	}
	if seconds, ok := stored.Timestamp(); ok {
		d.Timestamp = amqp010.Some(uint64(seconds))
	}
	body = p.Body
	if stored.Flags&^(amqp.PropertyDeliveryMode|amqp.PropertyPriority|amqp.PropertyExpiration|amqp.PropertyTimestamp) != 0 {
		body = a.readProperties(&h, &stored, p.Keys, flags, body)
	}
	header = h.Append(a.segment[:0])
	keep(&a.segment, header)
	return header, body, nil
}

// SizeInAMQP010 returns the bytes of the segments that [AMQP010.Deliver] makes of a record.
func SizeInAMQP010(record segment.Record) uint32 {
	var a AMQP010
	header, body, _ := a.Deliver(record, false, 0) // a record that cannot be read is not sent
	return uint32(len(header) + len(body))
}

// readProperties fills in the message properties and what x-native says, and returns the body to send.
func (a *AMQP010) readProperties(h *amqp010.Header, stored *amqp.Header, keys amqp.Keys, flags segment.Flags, body []byte) []byte {
	m := &h.Message
	m.ContentType, m.ContentEncoding = stored.Shortstr(amqp.PropertyContentType), stored.Shortstr(amqp.PropertyContentEncoding)
	m.CorrelationID, m.UserID = stored.Shortstr(amqp.PropertyCorrelationID), stored.Shortstr(amqp.PropertyUserID)
	m.AppID, m.ReplyTo = stored.Shortstr(amqp.PropertyAppID), replyTo010(stored, keys, flags)

	var rest amqp010.Header
	data, isNative := hasNative010(stored, flags)
	if isNative && rest.Decode(data) != nil {
		rest = amqp010.Header{}
	}
	w := entryWriter{AMQP010: a, entries: append(a.entries[:0], 0, 0, 0, 0), flags: flags}
	table, hasTable := stored.Headers()
	if m.CorrelationID == nil && !isNative && flags&(segment.FlagAMQP1|segment.FlagNative) != 0 { // it did not fit the property
		if id, _, _ := table.Lookup(headerCorrelationID); (id.Type == 'S' || id.Type == 'x') && len(id.Data) <= math.MaxUint16 {
			m.CorrelationID, w.skipsCorrelationID = id.Data, true
		}
	}
	w.addTable(table, rest.Message.ApplicationHeaders)
	if id := stored.Shortstr(amqp.PropertyMessageID); id != nil {
		if m.MessageID = parseUUID(id); !m.MessageID.Set {
			w.addProperty(table, headerMessageID, id)
		}
	}
	var value wire.Kind
	if flags&segment.FlagAMQP1 != 0 {
		if body, value = simpleValue(stored, body); value == wire.KindString && m.ContentType == nil {
			m.ContentType = plainTextType
		}
	}
	if name := stored.Shortstr(amqp.PropertyType); name != nil && value != wire.KindString && value != wire.KindBinary {
		w.addProperty(table, annotationType, name)
	}
	keep(&a.entries, w.entries)
	if len(w.entries) > 4 || hasTable && !HasHidden(flags) || rest.Message.ApplicationHeaders != nil {
		m.ApplicationHeaders = w.entries
	}
	overlay(h, &rest, hasDied(stored, flags))
	h.HasMessage = rest.HasMessage || hasFields(m)
	return body
}

// overlay sets the fields that x-native has, except for the application headers.
func overlay(h, rest *amqp010.Header, dead bool) {
	d, m, restD, restM := &h.Delivery, &h.Message, &rest.Delivery, &rest.Message
	d.DiscardUnroutable, d.ResumeID, d.ResumeTTL, m.ContentLength = restD.DiscardUnroutable, restD.ResumeID, restD.ResumeTTL, restM.ContentLength
	if !dead { // a dead letter no longer expires
		if d.Expiration = restD.Expiration; !d.TTL.Set {
			d.TTL.Set = restD.TTL.Set
		}
	}
	if restD.Timestamp.Set {
		d.Timestamp = restD.Timestamp
	}
	if restM.ReplyTo.Set {
		m.ReplyTo = restM.ReplyTo
	}
	if d.RoutingKey == nil && len(restD.RoutingKey) == 0 {
		d.RoutingKey = restD.RoutingKey
	}
	if m.UserID == nil && len(restM.UserID) == 0 { // only the property has been checked
		m.UserID = restM.UserID
	}
	if m.CorrelationID == nil {
		m.CorrelationID = restM.CorrelationID
	}
	if m.AppID == nil {
		m.AppID = restM.AppID
	}
}

// parseUUID reads the text of a UUID, with or without the prefix that the conversion from AMQP 1.0 gives it.
func parseUUID(text []byte) (id amqp010.Optional[amqp010.UUID]) {
	var urn [64]byte
	if !hasPrefix(text, sections.UUIDPrefix) && len(text) <= len(urn)-len(sections.UUIDPrefix) {
		text = append(append(urn[:0], sections.UUIDPrefix...), text...)
	}
	_, id.Set = sections.AppendParsedUUID(id.Value[:0], text)
	return id
}

// original is an application header as it was published, from x-native.
type original struct {
	name  []byte
	value amqp010.Value
}

// entryWriter makes the application headers of one delivery.
type entryWriter struct {
	*AMQP010
	entries            amqp010.Map
	flags              segment.Flags
	skipsCorrelationID bool
}

// addTable adds the headers that consumers may see, as they are in originals if they are there.
func (w *entryWriter) addTable(table amqp.RawTable, originals amqp010.Map) {
	sorted := w.originals[:0]
	for name, v := range originals.All() {
		field, stored := appendField010(w.value[:0], name, v)
		keep(&w.value, field)
		if stored {
			sorted = append(sorted, original{name, v})
		} else {
			w.entries = w.entries.Add(name, v)
		}
	}
	slices.SortFunc(sorted, func(a, b original) int { return bytes.Compare(a.name, b.name) })
	for s := table.Scan(); s.Next(); {
		name := s.Key()
		if w.hides(name) {
			continue
		}
		i, found := slices.BinarySearchFunc(sorted, name, func(o original, name []byte) int { return bytes.Compare(o.name, name) })
		if found && w.isUnchanged(&sorted[i], s.Value()) {
			w.entries = w.entries.Add(name, sorted[i].value)
		} else {
			w.add(name, s.Value())
		}
	}
	clear(sorted)
	if cap(sorted) <= 64 {
		w.originals = sorted
	}
}

func (w *entryWriter) hides(name []byte) bool {
	switch string(name) {
	case xnative.Name:
		return w.flags&segment.FlagNative != 0
	case HeaderBlindCopies:
		return w.flags&segment.FlagBlindCopies != 0
	case headerCorrelationID:
		return w.skipsCorrelationID
	}
	return w.flags&segment.FlagAMQP1 != 0 && sections.IsHeader(name)
}

// isUnchanged reports whether a stored header is still the conversion of the original.
func (w *entryWriter) isUnchanged(o *original, stored amqp.Value) bool {
	field, _ := appendField010(w.value[:0], o.name, o.value)
	s := amqp.RawTable(field).Scan()
	s.Next()
	if s.Value().Type != stored.Type {
		return false
	}
	if w.flags&segment.FlagDeadLettered != 0 && (stored.Type == 'F' || stored.Type == 'A') { // its tables have been sorted since
		return string(o.name) != headerDeaths && len(s.Value().Data) == len(stored.Data)
	}
	return bytes.Equal(s.Value().Data, stored.Data)
}

// add adds a header, unless its value cannot be converted.
func (w *entryWriter) add(name []byte, v amqp.Value) {
	if entries, ok := appendEntryValue(append(append(w.entries, byte(len(name))), name...), v, 1); ok {
		w.entries = entries
		binary.BigEndian.PutUint32(entries, binary.BigEndian.Uint32(entries)+1)
	}
}

// addProperty adds a property for which AMQP 0-10 has no field, unless the table has a header of that name.
func (w *entryWriter) addProperty(table amqp.RawTable, name string, text []byte) {
	if _, found, _ := table.Lookup(name); !found {
		w.add([]byte(name), amqp.Value{Type: 'S', Data: text})
	}
}
