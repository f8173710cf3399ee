package msgfield

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
)

// A message that came by AMQP 1.0 has its own sections in hidden headers, and they decide. Any other message is seen as it converts to
// that protocol (A1-SELX-10). If a client of AMQP 0-9-1 has passed such headers on, they supply only the fields that the conversion lacks.

// ApplicationProperty returns an application property as a consumer of AMQP 1.0 would get it.
func (m Message) ApplicationProperty(name string) (v selector.Value, work int) {
	if !m.isAMQP1() && !strings.HasPrefix(name, "x-") && (m.isNative() || name != "CC" && name != "BCC") {
		if header := m.lookup(name, &work); header.Type != 0 {
			v = m.converted(header, &work)
			return v, work
		}
	}
	v = sectionValue(m.entry(sections.HeaderApplication, wire.CodeApplicationProperties, name, &work))
	return v, work
}

// converted returns the application property that a header becomes (A1-CONV-27, A1-CONV-28, A1-CONV-30).
func (m *Message) converted(header amqp.Value, work *int) selector.Value {
	switch header.Type {
	case 'A', 'F':
		return selector.Value{}
	case 'V':
		return selector.Void()
	case 'x':
		return selector.Binary(header.Data)
	case 'D':
		return selector.String([]byte(sections.DecimalText(header.Data[0], binary.BigEndian.Uint32(header.Data[1:]))))
	case 'S':
		limit := sections.MaxText
		if len(header.Data) > limit && m.fromMQTT() {
			*work += len(m.header.Raw)
			limit = math.MaxInt
		}
		if *work += min(len(header.Data), limit); !sections.IsText(header.Data, limit) {
			return selector.Binary(header.Data)
		}
	}
	return valueOf(header)
}

// section returns the content of the section in a header, or nil.
func (m *Message) section(header string, want wire.Code, work *int) wire.Value {
	data := m.lookup(header, work).Data
	if len(data) == 0 {
		return nil
	}
	section, _, _ := wire.Split(data) // a client may have written it
	if code, content := section.Code(); code == want {
		return content
	}
	return nil
}

// entry returns a value of a section that holds a map, or nil.
func (m *Message) entry(header string, code wire.Code, key string, work *int) wire.Value {
	content := m.section(header, code, work)
	items := content.Items()
	*work += items.Len() * fieldCost
	return content.Lookup(key)
}

// field returns a field of the properties section, or nil.
func (m *Message) field(index int, work *int) (v wire.Value) {
	items := m.section(sections.HeaderProperties, wire.CodeProperties, work).Items()
	for range index + 1 {
		v = items.Next()
	}
	if *work += index * fieldCost; v.IsNull() {
		return nil
	}
	return v
}

// sectionValue converts a value of AMQP 1.0, which is nil if it is absent (A1-SELX-04).
func sectionValue(v wire.Value) selector.Value {
	if len(v) == 0 {
		return selector.Value{}
	}
	switch v.Kind() {
	case wire.KindNull:
		return selector.Void()
	case wire.KindString, wire.KindSymbol:
		return selector.String(v.Data())
	case wire.KindBinary, wire.KindUUID, wire.KindDecimal:
		return selector.Binary(v.Data())
	case wire.KindBool:
		b, _ := v.Bool()
		return selector.Bool(b)
	case wire.KindFloat, wire.KindDouble:
		f, _ := v.Float()
		return selector.Float(f)
	case wire.KindChar:
		n, _ := v.Uint()
		return selector.String(utf8.AppendRune(nil, rune(n)))
	case wire.KindUlong:
		n, _ := v.Uint()
		return scaled(n, 1)
	}
	if n, ok := v.Int(); ok {
		return selector.Int(n)
	}
	return selector.Opaque()
}

// sectionFields has the properties that are fields of the properties section. Each number is the field's index plus one.
var sectionFields = [...]int{
	selector.TypedMessageID: 1 + wire.MessageID, selector.JMSMessageID: 1 + wire.MessageID, selector.To: 1 + wire.To,
	selector.Subject: 1 + wire.Subject, selector.ReplyAddress: 1 + wire.ReplyTo,
	selector.TypedCorrelationID: 1 + wire.CorrelationID, selector.JMSCorrelationID: 1 + wire.CorrelationID,
	selector.ContentType: 1 + wire.ContentType, selector.ContentEncoding: 1 + wire.ContentEncoding,
	selector.ExpiryTime: 1 + wire.AbsoluteExpiryTime, selector.CreationTime: 1 + wire.CreationTime, selector.GroupID: 1 + wire.GroupID,
	selector.GroupSequence: 1 + wire.GroupSequence, selector.ReplyToGroupID: 1 + wire.ReplyToGroupID,
}

// ownProperty returns a property from the stored properties section, or NULL.
func (m *Message) ownProperty(p selector.Property, work *int) selector.Value {
	if int(p) >= len(sectionFields) || sectionFields[p] == 0 {
		return selector.Value{}
	}
	v := m.field(sectionFields[p]-1, work)
	if p != selector.JMSMessageID && p != selector.JMSCorrelationID {
		return sectionValue(v)
	}
	switch v.Kind() { // A1-JMSG-03
	case wire.KindUUID:
		return selector.String(sections.AppendUUID([]byte(sections.UUIDPrefix), v.Data()))
	case wire.KindUlong:
		n, _ := v.Uint()
		return selector.String(fmt.Appendf(nil, "ID:AMQP_ULONG:%d", n))
	case wire.KindBinary:
		return binaryID(v.Data(), work)
	}
	return sectionValue(v)
}

func binaryID(id []byte, work *int) selector.Value {
	*work += 4 * len(id)
	return selector.String(fmt.Appendf(nil, "ID:AMQP_BINARY:%X", id))
}

// convertedID returns the id in a property, or else in the header for ids that do not fit there (A1-CONV-21). forJMS asks for its text.
func (m *Message) convertedID(property amqp.Property, header string, forJMS bool, work *int) selector.Value {
	if m.header.Has(property) {
		id := m.header.Shortstr(property)
		if !forJMS {
			if uuid, ok := sections.AppendParsedUUID(nil, id); ok {
				return selector.Binary(uuid)
			}
		}
		return selector.String(id)
	}
	switch id := m.lookup(header, work); {
	case id.Type != 'S' && id.Type != 'x':
		return selector.Value{}
	case forJMS && (id.Type == 'x' || len(id.Data) <= math.MaxUint8):
		return binaryID(id.Data, work)
	default:
		return selector.String(id.Data)
	}
}

// replyAddress returns the address that reply_to, or the response topic of MQTT, converts to (A1-CONV-22).
func (m *Message) replyAddress(work *int) selector.Value {
	var topic []byte
	if m.isNative() {
		if topic, _ = m.lookup("x-reply-to-topic", work).Longstr(); !m.fromMQTT() {
			topic = nil
		}
	}
	address := sections.AppendReplyAddress(nil, m.header.ReplyTo(), topic, m.keys, m.flags)
	if *work += len(address); len(address) == 0 {
		return selector.Value{}
	}
	return selector.String(address)
}

// jmsType returns the subject, or else the type of AMQP 0-9-1 (A1-SELX-10).
func (m *Message) jmsType(work *int) selector.Value {
	switch subject := m.field(wire.Subject, work); {
	case subject != nil:
		return sectionValue(subject)
	case m.isAMQP1(): // the property may only say that the body is encoded
		return sectionValue(m.entry(sections.HeaderAnnotations, wire.CodeMessageAnnotations, "x-basic-type", work))
	}
	return m.basicProperty(selector.Type, work)
}

func (m *Message) isAMQP1() bool { return m.flags&segment.FlagAMQP1 != 0 }
