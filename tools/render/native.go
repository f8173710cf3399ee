package render

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// showNative replaces the packed header in which a message tells what only MQTT can say (docs/format.md) by a table.
func showNative(properties []property, flags segment.Flags) {
	for _, p := range properties {
		headers, _ := p.value.(amqp.Table)
		packed, _ := headers["x-native"].(string)
		if flags&segment.FlagNative == 0 || len(packed) < 2 {
			continue
		}
		data := packed[min(2+int(binary.BigEndian.Uint16([]byte(packed[:2]))), len(packed)):]
		if data == "" {
			continue
		}
		bits, topic := data[0], 1
		shown := amqp.Table{"protocol": "mqtt", "qos": int32(bits & 3), "retain": bits&4 != 0}
		if bits&16 != 0 {
			topic += 8
		}
		if bits&8 != 0 && topic < len(data) && topic+int(data[topic]) < len(data) {
			shown["topic"] = data[topic+1:][:data[topic]]
		}
		headers["x-native"] = shown
	}
}
