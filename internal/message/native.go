package message

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// Each message is stored with a content header of AMQP 0-9-1, whatever protocol it came by: so routing, expiry, dead letters and the
// tools of the log need to know no other. What that header cannot say is in one more field of its table, of which only the front end
// of the protocol, MQTT or AMQP 0-10, knows what it means. Records with such a field have [segment.FlagNative], for a client of AMQP 0-9-1
// may send a header of the same name, which is then an ordinary one.

// headerNative is the name of that field.
const headerNative = xnative.Name

// Native is what a message says in its own protocol. Data is the front end's; both are borrowed.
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

// NativeOf returns what a message with these flags says in its own protocol; ok is false if it is nothing more than the header says.
func NativeOf(h *amqp.Header, flags segment.Flags) (n Native, ok bool) {
	n.StateKey, n.Data, ok = xnative.Of(h, flags)
	return n, ok
}

// FromMQTT reports whether the message has a native part that MQTT wrote. The simplest messages of MQTT have none.
func (m *Message) FromMQTT() bool { return xnative.FromMQTT(&m.Header, m.Flags) }
