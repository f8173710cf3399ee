package mqtt

import "encoding/binary"

// Publish is a PUBLISH. All slices are borrowed.
type Publish struct {
	Dup        bool
	QoS        uint8
	Retain     bool
	Topic      []byte
	ID         uint16 // 0 with QoS 0
	Properties Properties
	Payload    []byte
}

// The flags of a PUBLISH.
const (
	publishRetain = 1
	publishQoS    = 1 // from this bit on
	publishDup    = 8
)

// ParsePublish reads a PUBLISH.
func ParsePublish(p Packet, v Version) (m Publish, err error) {
	r := reader{rest: p.Body, of: PUBLISH}
	m.Dup, m.QoS, m.Retain = p.Flags&publishDup != 0, p.Flags>>publishQoS&3, p.Flags&publishRetain != 0
	m.Topic = r.name("the topic")
	if m.QoS > 0 {
		m.ID = r.id()
	}
	if v == V5 {
		if r.err == nil && len(r.rest) > 0 && r.rest[0] == 0 { // as in most messages
			r.rest = r.rest[1:]
		} else {
			m.Properties = r.properties(PUBLISH)
		}
	}
	m.Payload = r.rest
	return m, r.err
}

// AppendPublish appends a PUBLISH.
func AppendPublish(dst []byte, v Version, m *Publish) []byte {
	dst = AppendPublishHead(dst, v, m, len(m.Payload))
	return append(dst, m.Payload...)
}

// AppendPublishHead appends all of a PUBLISH but its payload, which is to have that size.
func AppendPublishHead(dst []byte, v Version, m *Publish, payload int) []byte {
	flags := m.QoS << publishQoS
	if m.Retain {
		flags |= publishRetain
	}
	if m.Dup {
		flags |= publishDup
	}
	dst = appendLength(append(dst, byte(PUBLISH)<<4|flags), publishHead(v, m)+payload)
	dst = appendBinary(dst, m.Topic)
	if m.QoS > 0 {
		dst = binary.BigEndian.AppendUint16(dst, m.ID)
	}
	if v == V5 {
		dst = m.Properties.appendTo(dst)
	}
	return dst
}

// publishHead is how many bytes stand between the fixed header and the payload.
func publishHead(v Version, m *Publish) int {
	size := 2 + len(m.Topic)
	if m.QoS > 0 {
		size += 2
	}
	if v == V5 {
		size += lengthSize(len(m.Properties)) + len(m.Properties)
	}
	return size
}

// PublishSize is the size of a PUBLISH with so large a payload.
func PublishSize(v Version, m *Publish, payload int) int {
	size := publishHead(v, m) + payload
	return 1 + lengthSize(size) + size
}

// lengthSize is how many bytes a variable byte integer takes.
func lengthSize(value int) int {
	n := 1
	for ; value >= 0x80; value >>= 7 {
		n++
	}
	return n
}
