package xnative

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Name is the name of the header. It is an ordinary header in a record without [segment.FlagNative].
const Name = "x-native"

// AMQP010 is set in the first byte of the protocol's data if AMQP 0-10 wrote it. MQTT never sets this bit.
const AMQP010 = 0x40

// Split returns the client-state key and the protocol's data in the value of the header.
func Split(value []byte) (stateKey, data []byte, ok bool) {
	if len(value) < 2 {
		return nil, nil, false
	}
	end := 2 + int(binary.BigEndian.Uint16(value))
	if end > len(value) {
		return nil, nil, false
	}
	return value[2:end], value[end:], true
}

// Of is Split for the header of a message with these flags.
func Of(h *amqp.Header, flags segment.Flags) (stateKey, data []byte, ok bool) {
	if flags&segment.FlagNative == 0 {
		return nil, nil, false
	}
	table, _ := h.Headers()
	value, _, err := table.Lookup(Name)
	if text, isText := value.Longstr(); isText && err == nil {
		return Split(text)
	}
	return nil, nil, false
}

// IsAMQP010 reports whether AMQP 0-10 wrote the data. The rest of it is then a header segment.
func IsAMQP010(data []byte) bool { return len(data) > 0 && data[0]&AMQP010 != 0 }

// FromMQTT reports whether a message has an x-native header that MQTT wrote.
func FromMQTT(h *amqp.Header, flags segment.Flags) bool {
	if flags&segment.FlagNative == 0 {
		return false
	}
	_, data, _ := Of(h, flags)
	return !IsAMQP010(data)
}

// MQTTProperties returns the encoded properties in the data that MQTT wrote, or nil.
func MQTTProperties(data []byte) []byte {
	const hasTopic, hasOrigin, hasProperties, originSize = 8, 16, 32, 8
	if len(data) == 0 || IsAMQP010(data) || data[0]&hasProperties == 0 {
		return nil
	}
	at := 1
	if data[0]&hasOrigin != 0 {
		at += originSize
	}
	if data[0]&hasTopic != 0 && at < len(data) {
		at += 1 + int(data[at])
	}
	return data[min(at, len(data)):]
}
