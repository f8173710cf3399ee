package mqtt

import "encoding/binary"

// Ack is a PUBACK, PUBREC, PUBREL or PUBCOMP.
type Ack struct {
	Type       Type
	ID         uint16
	Code       ReasonCode // Success in 3.x
	Properties Properties
}

// ParseAck reads a PUBACK, PUBREC, PUBREL or PUBCOMP.
func ParseAck(p Packet, v Version) (a Ack, err error) {
	r := reader{rest: p.Body, of: p.Type}
	a.Type, a.ID = p.Type, r.id()
	if v == V5 && len(r.rest) > 0 {
		a.Code = ReasonCode(r.uint8("the reason code"))
		if len(r.rest) > 0 {
			a.Properties = r.properties(p.Type)
		}
	}
	return a, r.end()
}

// AppendAck appends an [Ack]. Success without properties is left out, which all clients understand.
func AppendAck(dst []byte, v Version, a Ack) []byte {
	flags := uint8(0)
	if a.Type == PUBREL {
		flags = 2
	}
	start := len(dst)
	dst = binary.BigEndian.AppendUint16(begin(dst, a.Type, flags), a.ID)
	if v == V5 && (a.Code != Success || len(a.Properties) > 0) {
		dst = append(dst, byte(a.Code))
		if len(a.Properties) > 0 {
			dst = a.Properties.appendTo(dst)
		}
	}
	return end(dst, start)
}
