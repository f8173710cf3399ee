package msgfield

import (
	"encoding/binary"
	"math"
	"strings"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
)

// fieldCost is the steps for skipping one field of a headers table.
const fieldCost = 16

// Message is a [selector.Message]. It borrows from the arguments of [New].
type Message struct {
	Now      int64 // for UTC(), in milliseconds since 1970; 0 if unknown
	Failures int64 // earlier deliveries that failed

	keys   amqp.Keys
	header amqp.Header
	flags  segment.Flags
	body   []byte
}

// New returns the message with these parts.
func New(keys amqp.Keys, header *amqp.Header, flags segment.Flags, body []byte) Message {
	return Message{keys: keys, header: *header, flags: flags, body: body}
}

// Body returns the body.
func (m Message) Body() []byte { return m.body }

func (m *Message) isNative() bool { return m.flags&segment.FlagNative != 0 }

func (m *Message) fromMQTT() bool { return xnative.FromMQTT(&m.header, m.flags) }

// Header returns a header, or the application property that it stands for. Headers that consumers never see are NULL.
func (m Message) Header(name string) (v selector.Value, work int) {
	if m.isAMQP1() {
		if own := m.entry(sections.HeaderApplication, wire.CodeApplicationProperties, name, &work); own != nil {
			return sectionValue(own), work
		}
	}
	if m.isNative() && name == xnative.Name || !m.isNative() && name == "BCC" || m.isAMQP1() && strings.HasPrefix(name, sections.Prefix) {
		return v, work
	}
	v = valueOf(m.lookup(name, &work))
	return v, work
}

// lookup returns a field of the headers table, and adds its steps to work. The zero Value stands for a missing one.
func (m *Message) lookup(name string, work *int) (found amqp.Value) {
	table, _ := m.header.Headers()
	for s := table.Scan(); s.Next(); *work += fieldCost {
		if string(s.Key()) == name { // the last one counts (WIRE-12)
			found = s.Value()
		}
	}
	return found
}

func valueOf(v amqp.Value) selector.Value {
	switch v.Type {
	case 0, 'V':
		return selector.Value{}
	case 'S':
		return selector.String(v.Data)
	case 't':
		return selector.Bool(v.Data[0] != 0)
	case 'f':
		return selector.Float(float64(math.Float32frombits(binary.BigEndian.Uint32(v.Data))))
	case 'd':
		return selector.Float(math.Float64frombits(binary.BigEndian.Uint64(v.Data)))
	case 'T':
		return scaled(binary.BigEndian.Uint64(v.Data), 1000)
	}
	if n, ok := v.Int(); ok {
		return selector.Int(n)
	}
	return selector.Opaque()
}

// scaled returns n times factor, as a float if it is too large for an integer.
func scaled(n, factor uint64) selector.Value {
	if n > math.MaxInt64/factor {
		return selector.Float(float64(n) * float64(factor))
	}
	return selector.Int(int64(n * factor))
}

var shortStrings = [...]amqp.Property{
	selector.ContentType: amqp.PropertyContentType, selector.ContentEncoding: amqp.PropertyContentEncoding,
	selector.CorrelationID: amqp.PropertyCorrelationID, selector.ReplyTo: amqp.PropertyReplyTo,
	selector.Expiration: amqp.PropertyExpiration, selector.MessageID: amqp.PropertyMessageID, selector.Type: amqp.PropertyType,
	selector.UserID: amqp.PropertyUserID, selector.AppID: amqp.PropertyAppID, selector.ClusterID: amqp.PropertyClusterID,
}

// Property returns a property.
func (m Message) Property(p selector.Property) (v selector.Value, work int) {
	if m.isAMQP1() {
		if v = m.ownProperty(p, &work); v.IsNull() {
			v = m.basicProperty(p, &work)
		}
	} else if v = m.basicProperty(p, &work); v.IsNull() {
		v = m.ownProperty(p, &work)
	}
	return v, work
}

// basicProperty returns a property, ignoring the properties section of AMQP 1.0.
func (m *Message) basicProperty(p selector.Property, work *int) (v selector.Value) {
	h := &m.header
	switch {
	case p == selector.Exchange:
		v = selector.String(m.keys.Exchange())
	case p == selector.RoutingKey:
		v = selector.String(m.keys.RoutingKey())
	case p == selector.DeliveryMode && h.Has(amqp.PropertyDeliveryMode):
		v = selector.Int(int64(h.DeliveryMode))
	case p == selector.Priority && h.Has(amqp.PropertyPriority):
		v = selector.Int(int64(h.Priority))
	case p == selector.Timestamp || p == selector.CreationTime:
		if t, ok := h.Timestamp(); ok && p == selector.Timestamp {
			v = scaled(uint64(t), 1)
		} else if ok {
			v = scaled(uint64(t), 1000)
		}
	case p == selector.GroupID:
		if v = valueOf(m.lookup("x-group-id", work)); v.IsNull() {
			v = m.basicProperty(selector.AppID, work) // as RabbitMQ shows it to AMQP 1.0
		}
	case p == selector.DeliveryCount:
		var before int64 // failures before it was dead-lettered
		if m.isAMQP1() {
			before, _ = m.lookup(sections.HeaderFailures, work).Int()
		}
		v = selector.Int(before + m.Failures + 1)
	case p == selector.Now && m.Now != 0:
		v = selector.Int(m.Now)
	case p == selector.Origin && m.isAMQP1():
		v = valueOf(m.lookup(sections.HeaderOrigin, work))
	case p == selector.JMSType:
		if v = m.jmsType(work); v.IsNull() && !m.isAMQP1() {
			v = valueOf(m.lookup("x-jms-type", work)) // where Qpid's client of AMQP 0-10 puts it
		}
	case p == selector.JMSMessageID && m.isNative() && h.Has(amqp.PropertyMessageID) && !m.fromMQTT():
		v = selector.String(append([]byte("ID:"), h.Shortstr(amqp.PropertyMessageID)...)) // as that client shows it
		*work += len(h.Raw)
	case p == selector.ReplyAddress:
		v = m.replyAddress(work)
	case p == selector.TypedMessageID || p == selector.JMSMessageID:
		v = m.convertedID(amqp.PropertyMessageID, "x-message-id", p == selector.JMSMessageID, work)
	case p == selector.TypedCorrelationID || p == selector.JMSCorrelationID:
		v = m.convertedID(amqp.PropertyCorrelationID, "x-correlation-id", p == selector.JMSCorrelationID, work)
	case int(p) < len(shortStrings) && shortStrings[p] != 0 && h.Has(shortStrings[p]):
		v = selector.String(h.Shortstr(shortStrings[p]))
	}
	return v
}
