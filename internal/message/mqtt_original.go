package message

import (
	"bytes"
	"cmp"
	"slices"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
)

// headerOriginal takes an MQTT message through AMQP 0-9-1, in a replay or a move, if the conversion would change it. Its value is a byte
// array: one byte with nativeQoS and nativeRetain, and then the properties as published.
//
// Unlike x-native it has no say in routing, permissions or retained messages, so any publisher may send it.
const headerOriginal = "x-millrace-mqtt"

// carrierHeaders may be added to an MQTT message for another broker. User properties with these names travel only in headerOriginal.
var carrierHeaders = []string{routingkey.TopicHeader, headerOriginal}

// MaxUserProperties limits the user properties of an MQTT message, which are copied for each subscriber.
const MaxUserProperties = 1000

// appendOriginal appends headerOriginal to fields, if a stored MQTT message needs it.
func appendOriginal(fields amqp.RawTable, h *amqp.Header) amqp.RawTable {
	var m MQTT
	native, _ := NativeOf(h, segment.FlagNative)
	if !m.readNative(native.Data, h, 0, true) || m.QoS < 2 && !m.Retain && sameProperties(m.Properties, throughAMQP(m.Properties)) {
		return fields
	}
	return amqp.AppendField(fields, headerOriginal, append([]byte{native.Data[0] & (nativeQoS | nativeRetain)}, m.Properties...))
}

// readOriginal restores from headerOriginal what the conversion to m has changed. It ignores an invalid header.
func (m *MQTT) readOriginal(h *amqp.Header, properties bool) {
	table, _ := h.Headers()
	if !bytes.Contains(table, []byte(headerOriginal)) { // searching is faster than parsing
		return
	}
	value, _, _ := table.Lookup(headerOriginal)
	if value.Type != 'x' || len(value.Data) == 0 || !publishable(value.Data[1:]) {
		return
	}
	if m.Retain = value.Data[0]&nativeRetain != 0; m.QoS == 1 && value.Data[0]&nativeQoS == 2 {
		m.QoS = 2
	}
	if properties {
		m.Properties = restoreProperties(value.Data[1:], m.Properties, m.Payload)
	}
}

// restoreProperties returns the original properties, except those whose converted form has since been added, edited or removed.
func restoreProperties(original, converted mqtt.Properties, payload []byte) (restored mqtt.Properties) {
	before, now := byName(throughAMQP(original)), byName(converted)
	edited := func(p mqtt.Property) bool { return !sameProperty(before[nameOf(p)], now[nameOf(p)]) }
	for p := range original.All() {
		if !edited(p) && (p.ID != mqtt.PayloadFormat || p.Number == 0 || utf8.Valid(payload)) {
			restored = restored.AppendProperty(p)
		}
	}
	for p := range converted.All() {
		if edited(p) {
			restored = restored.AppendProperty(p)
		}
	}
	return restored
}

// throughAMQP converts properties to AMQP 0-9-1 and back.
func throughAMQP(properties mqtt.Properties) mqtt.Properties {
	m := MQTT{Properties: properties}
	var converted amqp.Properties
	table, _ := m.headers(&converted).AppendWithout(nil, carrierHeaders...)
	raw, _ := amqp.AppendWithFields(nil, amqp.AppendHeader(nil, 0, &converted), table)
	h, err := amqp.ParseHeader(raw)
	if err != nil {
		return nil
	}
	m.convert(&h, 0, 0, nil, false)
	return m.Properties
}

// publishable reports whether the broker would pass these properties on from an MQTT client.
func publishable(properties mqtt.Properties) bool {
	var seen [256]int
	var encoded mqtt.Properties
	for p := range properties.All() {
		seen[p.ID]++
		valid := seen[p.ID] == 1
		switch p.ID {
		case mqtt.UserProperty:
			valid = seen[p.ID] <= MaxUserProperties
		case mqtt.ResponseTopic:
			valid = valid && ValidTopic(p.Text)
		case mqtt.PayloadFormat:
			valid = valid && p.Number <= 1
		case mqtt.MessageExpiry, mqtt.ContentType, mqtt.CorrelationData:
		default:
			valid = false
		}
		if !valid {
			return false
		}
		encoded = encoded.AppendProperty(p)
	}
	return len(encoded) == len(properties) // All stops at a malformed property
}

// propertyName identifies a property, or all user properties of one name.
type propertyName struct {
	id   mqtt.PropertyID
	user string
}

func nameOf(p mqtt.Property) propertyName {
	if p.ID == mqtt.UserProperty {
		return propertyName{p.ID, string(p.Text)}
	}
	return propertyName{id: p.ID}
}

func byName(properties mqtt.Properties) map[propertyName]mqtt.Property {
	named := make(map[propertyName]mqtt.Property)
	for p := range properties.All() {
		named[nameOf(p)] = p
	}
	return named
}

func sameProperty(a, b mqtt.Property) bool {
	return a.ID == b.ID && a.Number == b.Number && bytes.Equal(a.Text, b.Text) && bytes.Equal(a.Value, b.Value)
}

// sameProperties ignores the order of properties with different identifiers, as MQTT does.
func sameProperties(a, b mqtt.Properties) bool {
	byID := func(a, b mqtt.Property) int { return cmp.Compare(a.ID, b.ID) }
	return slices.EqualFunc(slices.SortedStableFunc(a.All(), byID), slices.SortedStableFunc(b.All(), byID), sameProperty)
}
