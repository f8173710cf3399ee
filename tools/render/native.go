package render

import (
	"github.com/millrace-mq/millrace/internal/amqp010"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// showNative replaces the packed header in which a message tells what only MQTT or AMQP 0-10 can say (docs/format.md) by a table.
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
