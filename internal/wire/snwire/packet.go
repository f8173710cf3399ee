package snwire

import "encoding/binary"

// Type is the kind of a packet.
type Type byte

// The packet types.
const (
	Connect       Type = 0x04
	ConnAck       Type = 0x05
	WillTopicReq  Type = 0x06
	WillTopic     Type = 0x07
	WillMsgReq    Type = 0x08
	WillMsg       Type = 0x09
	Register      Type = 0x0a
	RegAck        Type = 0x0b
	Publish       Type = 0x0c
	PubAck        Type = 0x0d
	PubComp       Type = 0x0e
	PubRec        Type = 0x0f
	PubRel        Type = 0x10
	Subscribe     Type = 0x12
	SubAck        Type = 0x13
	Unsubscribe   Type = 0x14
	UnsubAck      Type = 0x15
	PingReq       Type = 0x16
	PingResp      Type = 0x17
	Disconnect    Type = 0x18
	WillTopicUpd  Type = 0x1a
	WillTopicResp Type = 0x1b
	WillMsgUpd    Type = 0x1c
	WillMsgResp   Type = 0x1d
)

// Flags has the QoS, the kind of the topic, and some options.
type Flags byte

// The flags. A topic that is neither Predefined nor Short is registered, or named in full.
const (
	Predefined Flags = 1 << iota
	Short
	Clean
	Will
	Retain
	QoS1
	QoS2
	Dup
)

// Unconnected is the result of [Flags.QoS] for QoS -1.
const Unconnected = 3

// QoS returns 0, 1, 2 or Unconnected.
func (f Flags) QoS() uint8 { return uint8(f / QoS1 & 3) }

// The return codes.
const (
	Accepted byte = iota
	Congestion
	InvalidTopic
	NotSupported
)

// ProtocolID is the Code of a CONNECT.
const ProtocolID = 1

// Packet is any packet. The fields that its type lacks are zero.
type Packet struct {
	Type                Type
	Flags               Flags
	Code                byte
	Topic, ID, Duration uint16
	Data                string // a payload, a client ID, a topic's name, or in SUBSCRIBE and UNSUBSCRIBE any kind of topic
}

// layouts has the initials of each type's fields, and * for Data.
var layouts = map[Type]string{
	Connect: "fcd*", ConnAck: "c", Disconnect: "d", PingReq: "*", PingResp: "",
	WillTopicReq: "", WillTopic: "f*", WillMsgReq: "", WillMsg: "*", WillTopicUpd: "f*", WillTopicResp: "c", WillMsgUpd: "*", WillMsgResp: "c",
	Register: "ti*", RegAck: "tic", Publish: "fti*", PubAck: "tic", PubRec: "i", PubRel: "i", PubComp: "i",
	Subscribe: "fi*", SubAck: "ftic", Unsubscribe: "fi*", UnsubAck: "i",
}

func (t Type) mayBeEmpty() bool { return t == Disconnect || t == WillTopic || t == WillTopicUpd }

// field returns one of the two pointers, or neither for Data.
func (p *Packet) field(initial rune) (small *byte, large *uint16) {
	switch initial {
	case 'f':
		small = (*byte)(&p.Flags)
	case 'c':
		small = &p.Code
	case 't':
		large = &p.Topic
	case 'i':
		large = &p.ID
	case 'd':
		large = &p.Duration
	}
	return small, large
}

// Parse decodes a datagram. The packet does not borrow from it.
func Parse(datagram []byte) (p Packet, ok bool) {
	var rest []byte
	switch size := len(datagram); {
	case size >= 4 && datagram[0] == 1 && int(binary.BigEndian.Uint16(datagram[1:])) == size:
		p.Type, rest = Type(datagram[3]), datagram[4:]
	case size >= 2 && int(datagram[0]) == size:
		p.Type, rest = Type(datagram[1]), datagram[2:]
	}
	layout, known := layouts[p.Type]
	if len(rest) == 0 && p.Type.mayBeEmpty() {
		return p, true
	}
	for _, initial := range layout {
		switch small, large := p.field(initial); {
		case initial == '*':
			p.Data, rest = string(rest), nil
		case small != nil && len(rest) >= 1:
			*small, rest = rest[0], rest[1:]
		case large != nil && len(rest) >= 2:
			*large, rest = binary.BigEndian.Uint16(rest), rest[2:]
		default:
			return p, false
		}
	}
	return p, known && len(rest) == 0
}

// Append appends the packet, which must fit into a datagram.
func (p Packet) Append(dst []byte) []byte {
	body := []byte{byte(p.Type)}
	for _, initial := range layouts[p.Type] {
		switch small, large := p.field(initial); {
		case p.Type.mayBeEmpty() && p == Packet{Type: p.Type}:
		case small != nil:
			body = append(body, *small)
		case large != nil:
			body = binary.BigEndian.AppendUint16(body, *large)
		default:
			body = append(body, p.Data...)
		}
	}
	if len(body) < 255 {
		return append(append(dst, byte(1+len(body))), body...)
	}
	return append(binary.BigEndian.AppendUint16(append(dst, 1), uint16(3+len(body))), body...)
}
