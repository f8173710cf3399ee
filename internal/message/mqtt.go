package message

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
)

// The headers that stand for properties of MQTT 5.0 which AMQP 0-9-1 has no place for. They are RabbitMQ's.
const (
	headerReplyToTopic  = "x-reply-to-topic"
	headerCorrelationID = "x-correlation-id"
)

// MQTT is a message in the terms of MQTT. All slices are borrowed.
type MQTT struct {
	QoS    uint8
	Retain bool
	Topic  []byte
	// Exact is set if the topic cannot be derived from the routing key.
	Exact bool
	// Verbatim is the routing key, if that has dots and slashes. Subscribers whose filter matches it get it as the
	// topic, and others get Topic.
	Verbatim []byte
	// Origin identifies the publisher for subscriptions with No Local. It is 0 if there is none.
	Origin uint64
	// Properties are those of MQTT 5.0, without topic aliases and subscription identifiers.
	Properties mqtt.Properties
	// Payload is set by Read. It is the stored body, unless that is a simple value of AMQP 1.0.
	Payload []byte

	topic, converted []byte // scratch
}

// The first byte of the native part of a message that came by MQTT.
const (
	nativeQoS     = 3 // mask
	nativeRetain  = 4
	nativeTopic   = 8  // the topic follows, because the routing key is ambiguous
	nativeOrigin  = 16 // eight bytes follow
	nativePresent = 32 // properties follow
	// 64 is xnative.AMQP010.
)

// withoutOrigin returns the native part of a message from MQTT without its origin.
func withoutOrigin(data []byte) []byte {
	const end = 1 + 8
	if len(data) < end || data[0]&nativeOrigin == 0 {
		return data
	}
	return append([]byte{data[0] &^ nativeOrigin}, data[end:]...)
}

// RoutingKey appends the AMQP routing key of a topic.
func RoutingKey(dst []byte, topic []byte) []byte {
	start := len(dst)
	dst = append(dst, topic...)
	for i, c := range dst[start:] {
		if c == '/' {
			dst[start+i] = '.'
		}
	}
	return dst
}

// BindingKey returns the binding key of a topic filter. For a topic, it differs from RoutingKey if a level has dots or is an asterisk. Such
// topics are routed by both keys.
func BindingKey(filter string) string { return routingkey.OfFilter(filter) }

// FilterArgument is the binding argument that holds the topic filter for which a binding was made.
const FilterArgument = "x-mqtt-filter"

// IsFilter reports whether a binding key is an MQTT topic filter written with slashes.
func IsFilter(key string) bool { return routingkey.IsFilter(key) && mqtt.ValidName(key) }

// HeaderTopic returns the exact topic that an AMQP publisher has given in a header, or nil.
func (m *Message) HeaderTopic() []byte { return routingkey.HeaderTopic(&m.Header, m.Keys.RoutingKey()) }

// replyKey returns the routing key that leads to a response topic. A topic with a dot keeps its slashes.
func replyKey(topic []byte) []byte {
	if bytes.IndexByte(topic, '.') >= 0 {
		return topic
	}
	return RoutingKey(nil, topic)
}

// replyTopic is the reverse of replyKey.
func replyTopic(key []byte) []byte {
	if bytes.IndexByte(key, '/') >= 0 {
		return key
	}
	return bytes.ReplaceAll(key, []byte("."), []byte("/"))
}

// Message fills p with the stored form of m, for an exchange. p borrows from m until it is published.
func (m *MQTT) Message(p *Message, exchange string, payload []byte, now int64, stateKey string) error {
	mode := byte(1)
	if m.QoS > 0 {
		mode = amqp.Persistent
	}
	*p = Message{Body: append(p.Body[:0], payload), Keys: p.Keys[:0], Time: now, StateKey: stateKey, Broadcast: true}
	p.Keys = append(append(p.Keys, byte(len(exchange))), exchange...)
	p.Keys = RoutingKey(append(p.Keys, byte(len(m.Topic))), m.Topic)
	native := m.QoS
	if m.Retain {
		native |= nativeRetain
	}
	if bytes.ContainsAny(m.Topic, ".*") {
		native |= nativeTopic
		p.ExtraKeys = [][]byte{[]byte(BindingKey(string(m.Topic)))}
	}
	if m.Origin != 0 {
		native |= nativeOrigin
	}
	properties := amqp.Properties{DeliveryMode: mode}
	if native <= 1 && len(m.Properties) == 0 && stateKey == "" {
		var err error
		p.Header, err = amqp.ParseHeader(amqp.AppendHeader(m.converted[:0], uint64(len(payload)), &properties))
		m.converted = p.Header.Raw
		return err
	}
	table := m.headers(&properties)
	data := []byte{native}
	if native&nativeOrigin != 0 {
		data = binary.BigEndian.AppendUint64(data, m.Origin)
	}
	if native&nativeTopic != 0 {
		data = append(append(data, byte(len(m.Topic))), m.Topic...)
	}
	if len(m.Properties) > 0 {
		data[0] |= nativePresent
		data = append(data, m.Properties...)
	}
	table = Native{StateKey: []byte(stateKey), Data: data}.AppendTo(table)
	p.Flags |= segment.FlagNative
	plain, err := amqp.ParseHeader(amqp.AppendHeader(nil, uint64(len(payload)), &properties))
	if err == nil {
		p.Header, err = amqp.ParseHeader(plain.AppendWithHeaders(nil, table))
	}
	return err
}

// headers converts the properties for clients of AMQP 0-9-1.
func (m *MQTT) headers(to *amqp.Properties) (table amqp.RawTable) {
	var names []string
	add := func(name string, value []byte) {
		if len(name) <= 255 && name != headerNative && !slices.Contains(names, name) { // of duplicate names, the first wins
			names = append(names, name)
			table = amqp.AppendField(table, name, string(value))
		}
	}
	for p := range m.Properties.All() {
		switch p.ID {
		case mqtt.MessageExpiry:
			if ms := uint64(p.Number) * 1000; ms <= maxExpiration {
				to.Expiration = strconv.FormatUint(ms, 10)
			}
		case mqtt.ContentType:
			if len(p.Text) <= 255 && isASCII(p.Text) {
				to.ContentType = string(p.Text)
			}
		case mqtt.ResponseTopic:
			add(headerReplyToTopic, replyKey(p.Text))
		case mqtt.CorrelationData:
			if len(p.Text) <= 255 && utf8.Valid(p.Text) {
				to.CorrelationID = string(p.Text)
			} else {
				add(headerCorrelationID, p.Text)
			}
		case mqtt.UserProperty:
			add(string(p.Text), p.Value)
		}
	}
	return table
}

func isASCII(text []byte) bool {
	return !slices.ContainsFunc(text, func(c byte) bool { return c >= utf8.RuneSelf })
}

// Read reads a stored message that is delivered now, whatever protocol it came by. properties says whether those are wanted. It
// returns false if the message's routing key gives no topic that a client may be sent. The result is borrowed from the record, and
// lasts until the next call.
func (m *MQTT) Read(p *segment.Publish, r segment.Record, now int64, properties bool) bool {
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return false
	}
	m.QoS, m.Retain, m.Exact, m.Origin, m.Properties, m.Verbatim = 0, false, false, 0, nil, nil
	if m.Payload = p.Body; header.DeliveryMode == amqp.Persistent {
		m.QoS = 1
	}
	waited := max(0, now-r.Time())
	native, isNative := NativeOf(&header, r.Flags())
	_, key, err := p.Names()
	if err != nil {
		return false
	}
	if isNative && !xnative.IsAMQP010(native.Data) {
		if !m.readNative(native.Data, &header, waited, properties) {
			return false
		}
		if r.Flags()&(segment.FlagDeadLettered|segment.FlagMoved) != 0 { // the client has not published this copy
			m.Origin = 0
		}
		return m.Exact && routingkey.Spells(key, m.Topic) || m.readTopic(key)
	}
	if !m.readTopic(key) {
		return false
	}
	if topic := routingkey.HeaderTopic(&header, key); topic != nil {
		m.Topic, m.Exact = topic, true
	}
	var value wire.Kind
	var response []byte
	if r.Flags()&segment.FlagAMQP1 != 0 {
		m.Payload, value = simpleValue(&header, m.Payload)
	}
	if properties && r.Flags()&(segment.FlagAMQP1|segment.FlagNative) != 0 {
		response = responseTopic(replyAddress(&header, r.Flags()), amqp.Keys(p.Keys))
	}
	if properties && header.Flags&^(amqp.PropertyDeliveryMode|amqp.PropertyPriority) != 0 {
		m.convert(&header, waited, value, response, isNative)
	}
	m.readOriginal(&header, properties)
	return true
}

// readTopic derives the topic from the routing key, and reports whether it is valid.
func (m *MQTT) readTopic(key []byte) bool {
	m.topic = append(m.topic[:0], key...)
	for i, c := range m.topic {
		if c == '.' {
			m.topic[i] = '/'
		}
	}
	if m.Topic, m.Exact = m.topic, false; bytes.IndexByte(key, '/') >= 0 && bytes.IndexByte(key, '.') >= 0 {
		m.Verbatim = key
	}
	return ValidTopic(m.Topic)
}

// readNative decodes the native part of a message from MQTT.
func (m *MQTT) readNative(data []byte, header *amqp.Header, waited int64, properties bool) bool {
	if len(data) == 0 {
		return false
	}
	bits, data := data[0], data[1:]
	m.QoS, m.Retain = bits&nativeQoS, bits&nativeRetain != 0
	if bits&nativeOrigin != 0 {
		if len(data) < 8 {
			return false
		}
		m.Origin, data = binary.BigEndian.Uint64(data), data[8:]
	}
	if bits&nativeTopic != 0 {
		if len(data) == 0 || len(data) <= int(data[0]) {
			return false
		}
		m.Topic, data, m.Exact = data[1:1+int(data[0])], data[1+int(data[0]):], true
	}
	if bits&nativePresent == 0 || !properties {
		return true
	}
	m.Properties = mqtt.Properties(data)
	if _, expires := m.Properties.Number(mqtt.MessageExpiry); !expires {
		return true
	}
	m.converted = m.converted[:0]
	for p := range m.Properties.All() {
		if p.ID == mqtt.MessageExpiry {
			if !header.Has(amqp.PropertyExpiration) && p.Number <= maxExpiration/1000 { // a dead letter no longer expires
				continue
			}
			p.Number = uint32(max(1, int64(p.Number)-waited/1000))
		}
		m.converted = mqtt.Properties(m.converted).AppendProperty(p)
	}
	m.Properties = m.converted
	return true
}

// convert derives MQTT properties from those of AMQP 0-9-1. A message from AMQP 1.0 may also have a value for its body, and a response
// topic. isNative says that x-native is the broker's header.
func (m *MQTT) convert(h *amqp.Header, waited int64, value wire.Kind, response []byte, isNative bool) {
	p := mqtt.Properties(m.converted[:0])
	if ms := ExpirationOf(h); ms >= 0 {
		p = p.AppendNumber(mqtt.MessageExpiry, uint32(max(1, (ms-waited+999)/1000)))
	}
	text := func(id mqtt.PropertyID, value []byte) {
		if mqtt.ValidText(value) {
			p = p.AppendText(id, value)
		}
	}
	if value == wire.KindString {
		p = p.AppendNumber(mqtt.PayloadFormat, 1)
	}
	if value == wire.KindDescribed {
		text(mqtt.ContentType, []byte(encodedContentType))
	} else if h.Has(amqp.PropertyContentType) {
		text(mqtt.ContentType, h.Shortstr(amqp.PropertyContentType))
	}
	correlated := h.Has(amqp.PropertyCorrelationID)
	if correlated {
		p = p.AppendText(mqtt.CorrelationData, h.Shortstr(amqp.PropertyCorrelationID))
	}
	table, _ := h.Headers()
	answered := response != nil
	if answered {
		p = p.AppendText(mqtt.ResponseTopic, response)
	}
	for s := table.Scan(); s.Next(); {
		value, ok := plainText(s.Value())
		name := string(s.Key())
		if name == headerCorrelationID && s.Value().Type == 'x' { // a binary correlation-id of AMQP 1.0
			value, ok = s.Value().Data, true
		}
		switch {
		case !ok || len(value) > 1<<16-1 || isDeathSummary(s.Key()) || sections.IsHeader(s.Key()):
		case name == routingkey.TopicHeader && m.Exact, name == headerNative && isNative:
		case name == headerReplyToTopic:
			if topic := replyTopic(value); !answered && ValidTopic(topic) {
				p, answered = p.AppendText(mqtt.ResponseTopic, topic), true
			}
		case name == headerCorrelationID:
			if !correlated {
				p, correlated = p.AppendText(mqtt.CorrelationData, value), true
			}
		case mqtt.ValidText(s.Key()) && mqtt.ValidText(value):
			p = p.AppendPair(s.Key(), value)
		}
	}
	m.Properties, m.converted = p, p
}

// plainText returns a header's value as text. ok is false for arrays, tables and binary data.
func plainText(v amqp.Value) (text []byte, ok bool) {
	if text, ok := v.Longstr(); ok {
		return text, true
	}
	decoded, err := v.Decode()
	if err != nil {
		return nil, false
	}
	switch n := decoded.(type) {
	case nil:
		return nil, true
	case bool:
		return strconv.AppendBool(nil, n), true
	case float32:
		return strconv.AppendFloat(nil, float64(n), 'g', -1, 32), true
	case float64:
		return strconv.AppendFloat(nil, n, 'g', -1, 64), true
	}
	if n, ok := amqp.Int(decoded); ok {
		return strconv.AppendInt(nil, n, 10), true
	}
	return nil, false
}

// ValidTopic reports whether a message can have the topic: it is not empty and has no wildcards and no control characters.
func ValidTopic(topic []byte) bool {
	return len(topic) > 0 && bytes.IndexByte(topic, '+') < 0 && bytes.IndexByte(topic, '#') < 0 && mqtt.ValidName(topic)
}

// encodedContentType is the content type of a payload that consists of sections of AMQP 1.0. It is RabbitMQ's.
const encodedContentType = "message/vnd.rabbitmq.amqp"

// responseTopic returns the topic that a reply-to address of AMQP 1.0 leads to, or nil.
func responseTopic(address []byte, keys amqp.Keys) []byte {
	exchange, key, ok := splitAddress(address)
	if !ok || len(exchange) == 0 || string(exchange) != topicExchange && !isEscaped(exchange, keys.Exchange()) {
		return nil
	}
	if key, ok = appendUnescaped(nil, key); !ok || !ValidTopic(replyTopic(key)) {
		return nil
	}
	return replyTopic(key)
}
