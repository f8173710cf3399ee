package render

import (
	"github.com/millrace-mq/millrace/internal/amqp010"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// property is one that a message has.
type property struct {
	name  string
	value any // as in a field table
}

// decodeProperties returns the properties that are there, in the order of the protocol. Fields of other protocols are made readable.
func decodeProperties(raw []byte, flags segment.Flags) ([]property, error) {
	header, err := amqp.ParseHeader(raw)
	if err != nil {
		return nil, err
	}
	p, err := header.Properties()
	if err != nil {
		return nil, err
	}
	if flags&segment.FlagAMQP1 != 0 && p.Headers != nil {
		if sections.Replace(p.Headers, &header); len(p.Headers) == 0 {
			header.Flags &^= amqp.PropertyHeaders
		}
	}
	found := make([]property, 0, 14)
	for _, known := range [...]struct {
		bit   amqp.Property
		name  string
		value any
	}{
		{amqp.PropertyContentType, "content_type", p.ContentType},
		{amqp.PropertyContentEncoding, "content_encoding", p.ContentEncoding},
		{amqp.PropertyHeaders, "headers", p.Headers},
		{amqp.PropertyDeliveryMode, "delivery_mode", p.DeliveryMode},
		{amqp.PropertyPriority, "priority", p.Priority},
		{amqp.PropertyCorrelationID, "correlation_id", p.CorrelationID},
		{amqp.PropertyReplyTo, "reply_to", p.ReplyTo},
		{amqp.PropertyExpiration, "expiration", p.Expiration},
		{amqp.PropertyMessageID, "message_id", p.MessageID},
		{amqp.PropertyTimestamp, "timestamp", p.Timestamp},
		{amqp.PropertyType, "type", p.Type},
		{amqp.PropertyUserID, "user_id", p.UserID},
		{amqp.PropertyAppID, "app_id", p.AppID},
		{amqp.PropertyClusterID, "cluster_id", p.ClusterID},
	} {
		if header.Has(known.bit) {
			found = append(found, property{known.name, known.value})
		}
	}
	showNative(found, flags)
	return found, nil
}

// PropertiesJSON returns the properties of a publish record as the JSON format shows them. With asDelivered it omits the headers that
// consumers do not get.
func PropertiesJSON(p *segment.Publish, flags segment.Flags, asDelivered bool) ([]byte, error) {
	properties, err := decodeProperties(p.Header, flags)
	if err != nil {
		return nil, err
	}
	var o object
	o.open()
	for _, p := range properties {
		if headers, ok := p.value.(amqp.Table); ok && asDelivered {
			if flags&segment.FlagBlindCopies != 0 {
				delete(headers, "BCC")
			}
			if flags&segment.FlagNative != 0 {
				delete(headers, xnative.Name)
			}
		}
		o.key(p.name)
		o.buffer = appendValue(o.buffer, p.value)
	}
	o.close()
	return o.buffer, nil
}

// showNative replaces the packed header in which a message tells what only MQTT or AMQP 0-10 can say (docs/spec/format.md) by a table.
func showNative(properties []property, flags segment.Flags) {
	for _, p := range properties {
		headers, _ := p.value.(amqp.Table)
		packed, _ := headers[xnative.Name].(string)
		_, data, _ := xnative.Split([]byte(packed))
		switch {
		case flags&segment.FlagNative == 0 || len(data) == 0:
		case xnative.IsAMQP010(data):
			headers[xnative.Name] = native010(data[1:])
		default:
			headers[xnative.Name] = nativeMQTT(data)
		}
	}
}

func nativeMQTT(data []byte) amqp.Table {
	bits, topic := data[0], 1
	shown := amqp.Table{"protocol": "mqtt", "qos": int32(bits & 3), "retain": bits&4 != 0}
	if bits&16 != 0 {
		topic += 8
	}
	if bits&8 != 0 && topic < len(data) && topic+int(data[topic]) < len(data) {
		shown["topic"] = string(data[topic+1:][:data[topic]])
	}
	return shown
}

// native010 shows the properties of AMQP 0-10 that the content header lacks.
func native010(segment []byte) amqp.Table {
	shown := amqp.Table{"protocol": "amqp-0-10"}
	var h amqp010.Header
	if h.Decode(segment) != nil {
		return shown
	}
	for name, n := range map[string]amqp010.Optional[uint64]{"timestamp": h.Delivery.Timestamp, "expiration": h.Delivery.Expiration} {
		if n.Set {
			shown[name] = int64(n.Value)
		}
	}
	for name, text := range map[string][]byte{
		"correlation_id": h.Message.CorrelationID, "app_id": h.Message.AppID, "reply_to_exchange": h.Message.ReplyTo.Value.Exchange,
	} {
		if len(text) > 0 {
			shown[name] = string(text)
		}
	}
	return shown
}
