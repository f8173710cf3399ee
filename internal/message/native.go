package message

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Every message is stored with an AMQP 0-9-1 content header, so routing, expiry, dead-lettering and the log tools need only one format.
// MQTT and AMQP 0-10 keep the data that this header cannot express in an extra field of its table. Records with that field have
// [segment.FlagNative], because an AMQP 0-9-1 client may send an ordinary header with the same name.

// headerNative is the name of that field.
const headerNative = xnative.Name

// Native is the protocol-specific part of a message. The protocol defines the format of Data. Both fields are borrowed.
type Native struct {
	StateKey []byte // as [Message.StateKey]
	Data     []byte
}

// AppendTo appends the field to a headers table.
func (n Native) AppendTo(table amqp.RawTable) amqp.RawTable {
	value := make([]byte, 0, 2+len(n.StateKey)+len(n.Data))
	value = binary.BigEndian.AppendUint16(value, uint16(len(n.StateKey)))
	value = append(append(value, n.StateKey...), n.Data...)
	return amqp.AppendField(table, headerNative, string(value))
}

// NativeOf returns the native part of a message with these flags. ok is false if it has none.
func NativeOf(h *amqp.Header, flags segment.Flags) (n Native, ok bool) {
	n.StateKey, n.Data, ok = xnative.Of(h, flags)
	return n, ok
}

// FromMQTT reports whether the message has a native part that MQTT wrote. The simplest messages of MQTT have none.
func (m *Message) FromMQTT() bool { return xnative.FromMQTT(&m.Header, m.Flags) }
