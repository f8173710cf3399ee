package mqtt

import (
	"encoding/binary"
	"iter"
)

// PropertyID names a property of MQTT 5.0.
type PropertyID uint8

// The properties.
const (
	PayloadFormat         PropertyID = 0x01
	MessageExpiry         PropertyID = 0x02
	ContentType           PropertyID = 0x03
	ResponseTopic         PropertyID = 0x08
	CorrelationData       PropertyID = 0x09
	SubscriptionID        PropertyID = 0x0b
	SessionExpiry         PropertyID = 0x11
	AssignedClientID      PropertyID = 0x12
	ServerKeepAlive       PropertyID = 0x13
	AuthenticationMethod  PropertyID = 0x15
	AuthenticationData    PropertyID = 0x16
	RequestProblemInfo    PropertyID = 0x17
	WillDelay             PropertyID = 0x18
	RequestResponseInfo   PropertyID = 0x19
	ResponseInfo          PropertyID = 0x1a
	ServerReference       PropertyID = 0x1c
	ReasonString          PropertyID = 0x1f
	ReceiveMaximum        PropertyID = 0x21
	TopicAliasMaximum     PropertyID = 0x22
	TopicAlias            PropertyID = 0x23
	MaximumQoS            PropertyID = 0x24
	RetainAvailable       PropertyID = 0x25
	UserProperty          PropertyID = 0x26
	MaximumPacketSize     PropertyID = 0x27
	WildcardSubscriptions PropertyID = 0x28
	SubscriptionIDs       PropertyID = 0x29
	SharedSubscriptions   PropertyID = 0x2a

	lastProperty = SharedSubscriptions
)

// willProperties stands for a will, as if that were a type of packet.
const willProperties Type = 0

// kind is the type of a property's value.
type kind uint8

const (
	unknown kind = iota
	flag         // a byte that is 0 or 1
	number16
	number32
	numberVar
	text
	binaryData
	pair
)

// properties lists the type of each property and the packets that allow it.
var properties = [lastProperty + 1]struct {
	kind  kind
	where uint16 // a bit for each type of packet
}{
	PayloadFormat:         {flag, in(PUBLISH, willProperties)},
	MessageExpiry:         {number32, in(PUBLISH, willProperties)},
	ContentType:           {text, in(PUBLISH, willProperties)},
	ResponseTopic:         {text, in(PUBLISH, willProperties)},
	CorrelationData:       {binaryData, in(PUBLISH, willProperties)},
	SubscriptionID:        {numberVar, in(PUBLISH, SUBSCRIBE)},
	SessionExpiry:         {number32, in(CONNECT, CONNACK, DISCONNECT)},
	AssignedClientID:      {text, in(CONNACK)},
	ServerKeepAlive:       {number16, in(CONNACK)},
	AuthenticationMethod:  {text, in(CONNECT, CONNACK, AUTH)},
	AuthenticationData:    {binaryData, in(CONNECT, CONNACK, AUTH)},
	RequestProblemInfo:    {flag, in(CONNECT)},
	WillDelay:             {number32, in(willProperties)},
	RequestResponseInfo:   {flag, in(CONNECT)},
	ResponseInfo:          {text, in(CONNACK)},
	ServerReference:       {text, in(CONNACK, DISCONNECT)},
	ReasonString:          {text, in(CONNACK, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBACK, UNSUBACK, DISCONNECT, AUTH)},
	ReceiveMaximum:        {number16, in(CONNECT, CONNACK)},
	TopicAliasMaximum:     {number16, in(CONNECT, CONNACK)},
	TopicAlias:            {number16, in(PUBLISH)},
	MaximumQoS:            {flag, in(CONNACK)},
	RetainAvailable:       {flag, in(CONNACK)},
	UserProperty:          {pair, ^in(PINGREQ, PINGRESP)},
	MaximumPacketSize:     {number32, in(CONNECT, CONNACK)},
	WildcardSubscriptions: {flag, in(CONNACK)},
	SubscriptionIDs:       {flag, in(CONNACK)},
	SharedSubscriptions:   {flag, in(CONNACK)},
}

func in(types ...Type) (bits uint16) {
	for _, t := range types {
		bits |= 1 << t
	}
	return bits
}

// Properties are those of a packet, as encoded on the wire without their length. Those that come from a Parse function have been
// checked.
type Properties []byte

// Property is a single property. Text is borrowed.
type Property struct {
	ID     PropertyID
	Number uint32
	Text   []byte // a string, binary data, or the name of a user property
	Value  []byte // of a user property
}

// All yields the properties in their order.
func (p Properties) All() iter.Seq[Property] {
	return func(yield func(Property) bool) {
		r := reader{rest: p}
		for len(r.rest) > 0 {
			if one := r.property(); r.err != nil || !yield(one) {
				return
			}
		}
	}
}

// Number returns the value of a property that is a number; ok is false if it is absent.
func (p Properties) Number(id PropertyID) (value uint32, ok bool) {
	for one := range p.All() {
		if one.ID == id {
			return one.Number, true
		}
	}
	return 0, false
}

// Text returns the value of a property that is text or binary data, borrowed; ok is false if it is absent.
func (p Properties) Text(id PropertyID) (value []byte, ok bool) {
	for one := range p.All() {
		if one.ID == id {
			return one.Text, true
		}
	}
	return nil, false
}

// property reads one property, without checking that the packet allows it.
func (r *reader) property() Property {
	p := Property{ID: PropertyID(r.uint8("a property"))}
	if r.err != nil {
		return p
	}
	if p.ID > lastProperty || properties[p.ID].kind == unknown {
		r.fail(MalformedPacket, "unknown property %#x", uint8(p.ID))
		return p
	}
	switch properties[p.ID].kind {
	case flag:
		p.Number = uint32(r.uint8("a property"))
	case number16:
		p.Number = uint32(r.uint16("a property"))
	case number32:
		if b := r.bytes(4, "a property"); b != nil {
			p.Number = binary.BigEndian.Uint32(b)
		}
	case numberVar:
		value, n, ok := parseLength(r.rest)
		if !ok || n == 0 {
			r.fail(MalformedPacket, "property %#x is not a valid number", uint8(p.ID))
			return p
		}
		r.rest, p.Number = r.rest[n:], uint32(value)
	case text:
		p.Text = r.text("a property")
	case binaryData:
		p.Text = r.binary("a property")
	case pair:
		p.Text, p.Value = r.text("a user property"), r.text("a user property")
	}
	return p
}

// properties reads and checks the properties of the packet, or with willProperties those of a will.
func (r *reader) properties(of Type) Properties {
	length, n, ok := parseLength(r.rest)
	if r.err == nil && (!ok || n == 0) {
		r.fail(MalformedPacket, "the property length is missing or invalid")
	}
	if r.err != nil {
		return nil
	}
	r.rest = r.rest[n:]
	all := Properties(r.bytes(length, "the properties"))
	if len(all) == 0 {
		return nil
	}
	one := reader{rest: all, of: r.of}
	seen := uint64(0)
	for len(one.rest) > 0 {
		p := one.property()
		if one.err != nil {
			break
		}
		if properties[p.ID].where>>of&1 == 0 {
			one.fail(MalformedPacket, "property %#x is not allowed in this packet", uint8(p.ID))
			break
		}
		if seen>>p.ID&1 != 0 && p.ID != UserProperty && (p.ID != SubscriptionID || of != PUBLISH) {
			one.fail(ProtocolError, "duplicate property %#x", uint8(p.ID))
			break
		}
		seen |= 1 << p.ID
		if !p.possible() {
			one.fail(ProtocolError, "property %#x has the invalid value %d", uint8(p.ID), p.Number)
		}
	}
	if one.err == nil && seen>>AuthenticationData&1 != 0 && seen>>AuthenticationMethod&1 == 0 {
		one.fail(ProtocolError, "authentication data without a method")
	}
	if one.err != nil {
		r.err, r.rest = one.err, nil
	}
	return all
}

// possible reports whether the property can have its value.
func (p *Property) possible() bool {
	switch p.ID {
	case SubscriptionID, ReceiveMaximum, MaximumPacketSize:
		return p.Number != 0
	}
	return properties[p.ID].kind != flag || p.Number <= 1
}

// AppendNumber appends a property that is a number.
func (p Properties) AppendNumber(id PropertyID, value uint32) Properties {
	p = append(p, byte(id))
	switch properties[id].kind {
	case number16:
		return binary.BigEndian.AppendUint16(p, uint16(value))
	case number32:
		return binary.BigEndian.AppendUint32(p, value)
	case numberVar:
		return appendLength(p, int(value))
	}
	return append(p, byte(value))
}

// AppendText appends a property that is text or binary data, of at most 65,535 bytes.
func (p Properties) AppendText(id PropertyID, value []byte) Properties {
	return appendBinary(append(p, byte(id)), value)
}

// AppendPair appends a user property; neither part may have more than 65,535 bytes.
func (p Properties) AppendPair(name, value []byte) Properties {
	return appendBinary(appendBinary(append(p, byte(UserProperty)), name), value)
}

// AppendProperty appends a property as All gave it.
func (p Properties) AppendProperty(one Property) Properties {
	switch properties[one.ID].kind {
	case text, binaryData:
		return p.AppendText(one.ID, one.Text)
	case pair:
		return p.AppendPair(one.Text, one.Value)
	}
	return p.AppendNumber(one.ID, one.Number)
}

// appendTo appends the properties with their length.
func (p Properties) appendTo(dst []byte) []byte { return append(appendLength(dst, len(p)), p...) }
