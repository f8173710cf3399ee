package mqtt

import "encoding/binary"

// Version is a protocol level, as CONNECT has it.
type Version uint8

// The versions.
const (
	V31  Version = 3 // MQTT 3.1
	V311 Version = 4 // MQTT 3.1.1
	V5   Version = 5 // MQTT 5.0
)

// String returns the version as text, such as "3.1.1".
func (v Version) String() string {
	switch v {
	case V31:
		return "3.1"
	case V311:
		return "3.1.1"
	case V5:
		return "5.0"
	}
	return "unknown"
}

// Type is a packet type.
type Type uint8

// The types of packets.
const (
	CONNECT     Type = 1
	CONNACK     Type = 2
	PUBLISH     Type = 3
	PUBACK      Type = 4
	PUBREC      Type = 5
	PUBREL      Type = 6
	PUBCOMP     Type = 7
	SUBSCRIBE   Type = 8
	SUBACK      Type = 9
	UNSUBSCRIBE Type = 10
	UNSUBACK    Type = 11
	PINGREQ     Type = 12
	PINGRESP    Type = 13
	DISCONNECT  Type = 14
	AUTH        Type = 15
)

var typeNames = [16]string{
	"packet of type 0", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP",
	"SUBSCRIBE", "SUBACK", "UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH",
}

// String returns the type's name in the standard.
func (t Type) String() string { return typeNames[t&15] }

// Packet is a complete packet whose fields have not been parsed. Body is borrowed.
type Packet struct {
	Type  Type
	Flags uint8 // the low half of the first byte
	Body  []byte
}

// MaxPacket is the size of the largest possible packet, with its fixed header.
const MaxPacket = 5 + maxLength

const maxLength = 1<<28 - 1 // of a variable byte integer

// PacketSize reads the size of the packet at the beginning of buf, with its fixed header; 0 if the header is incomplete.
// An invalid length is an error.
func PacketSize(buf []byte) (int, error) {
	if len(buf) == 0 {
		return 0, nil
	}
	length, n, ok := parseLength(buf[1:])
	if !ok {
		return 0, Errorf(MalformedPacket, "%s: the remaining length has more than four bytes", Type(buf[0]>>4))
	}
	if n == 0 {
		return 0, nil
	}
	return 1 + n + length, nil
}

// parseLength reads a variable byte integer. n is 0 if more bytes must follow, ok is false if the integer is too long.
func parseLength(buf []byte) (value, n int, ok bool) {
	for i, b := range buf[:min(len(buf), 4)] {
		value |= int(b&0x7f) << (7 * i)
		if b&0x80 == 0 {
			return value, i + 1, true
		}
	}
	return 0, 0, len(buf) < 4
}

// appendLength appends a variable byte integer, as short as possible.
func appendLength(dst []byte, value int) []byte {
	for value >= 0x80 {
		dst = append(dst, byte(value)|0x80)
		value >>= 7
	}
	return append(dst, byte(value))
}

// ParsePacket splits the first packet from buf: n is its size, 0 if it is incomplete. A packet of more than limit bytes is an
// error as soon as its length is known. The flags are checked here, because they determine the body's layout.
func ParsePacket(buf []byte, v Version, limit int) (p Packet, n int, err error) {
	if len(buf) == 0 {
		return Packet{}, 0, nil
	}
	if err := checkFirst(buf[0], v); err != nil {
		return Packet{}, 0, err
	}
	size, err := PacketSize(buf)
	if err != nil || size == 0 {
		return Packet{}, 0, err
	}
	if size > limit {
		return Packet{}, 0, Errorf(PacketTooLarge, "%s of %d bytes exceeds the maximum of %d", Type(buf[0]>>4), size, limit)
	}
	if size > len(buf) {
		return Packet{}, 0, nil
	}
	_, head, _ := parseLength(buf[1:])
	return Packet{Type: Type(buf[0] >> 4), Flags: buf[0] & 15, Body: buf[1+head : size : size]}, size, nil
}

// checkFirst checks the first byte of a packet.
func checkFirst(first byte, v Version) error {
	t, flags := Type(first>>4), first&15
	want := uint8(0)
	switch t {
	case 0:
		return Errorf(MalformedPacket, "packet type 0 does not exist")
	case AUTH:
		if v != V5 {
			return Errorf(MalformedPacket, "packet type 15 does not exist in MQTT %s", v)
		}
	case PUBLISH:
		if flags&6 == 6 {
			return Errorf(MalformedPacket, "PUBLISH has invalid QoS 3")
		}
		return nil
	case SUBSCRIBE, UNSUBSCRIBE, PUBREL:
		if v == V31 { // old clients set DUP here
			return nil
		}
		want = 2
	}
	if flags != want {
		return Errorf(MalformedPacket, "%s has invalid flags %#x", t, flags)
	}
	return nil
}

// begin appends the first byte of a packet and room for the shortest length; end completes it.
func begin(dst []byte, t Type, flags uint8) []byte { return append(dst, byte(t)<<4|flags, 0) }

// end fills in the length of the packet that begins at start.
func end(dst []byte, start int) []byte {
	length := len(dst) - start - 2
	if length < 0x80 {
		dst[start+1] = byte(length)
		return dst
	}
	var encoded [4]byte
	l := appendLength(encoded[:0], length)
	more := len(l) - 1
	dst = append(dst, encoded[:more]...) // any bytes: they make room
	copy(dst[start+2+more:], dst[start+2:len(dst)-more])
	copy(dst[start+1:], l)
	return dst
}

// AppendPing appends a PINGREQ or a PINGRESP.
func AppendPing(dst []byte, t Type) []byte { return append(dst, byte(t)<<4, 0) }

// reader reads the fields of a body. The first fault sticks, and all further reads return nothing.
type reader struct {
	rest []byte
	of   Type
	err  error
}

func (r *reader) fail(code ReasonCode, format string, args ...any) {
	if r.err == nil {
		r.err = Errorf(code, "%s: "+format, append([]any{r.of}, args...)...)
	}
	r.rest = nil
}

func (r *reader) bytes(n int, what string) []byte {
	if r.err != nil {
		return nil
	}
	if n > len(r.rest) {
		r.fail(MalformedPacket, "%s is truncated", what)
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) uint8(what string) uint8 {
	if b := r.bytes(1, what); b != nil {
		return b[0]
	}
	return 0
}

func (r *reader) uint16(what string) uint16 {
	if b := r.bytes(2, what); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

// id reads a packet identifier.
func (r *reader) id() uint16 {
	id := r.uint16("the packet identifier")
	if r.err == nil && id == 0 {
		r.fail(MalformedPacket, "the packet identifier must not be 0")
	}
	return id
}

// binary reads length-prefixed bytes.
func (r *reader) binary(what string) []byte { return r.bytes(int(r.uint16(what)), what) }

// text reads a length-prefixed string.
func (r *reader) text(what string) []byte {
	b := r.binary(what)
	if r.err == nil && !isText(b) {
		r.fail(MalformedPacket, "%s is not valid UTF-8 or contains U+0000", what)
	}
	return b
}

// name reads a string that may not have control characters either.
func (r *reader) name(what string) []byte {
	b := r.text(what)
	if r.err == nil && !isName(b) {
		r.fail(MalformedPacket, "%s contains control characters or Unicode noncharacters", what)
	}
	return b
}

// end checks that nothing is left.
func (r *reader) end() error {
	if r.err == nil && len(r.rest) > 0 {
		r.fail(MalformedPacket, "%d extra bytes after the last field", len(r.rest))
	}
	return r.err
}

func appendBinary[T ~string | ~[]byte](dst []byte, b T) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(b))), b...)
}

// SplitInto returns a split function for a bufio.Scanner. Each Scan parses one packet into p, which is valid until the next Scan.
func SplitInto(p *Packet, v Version, limit int) func(input []byte, atEOF bool) (int, []byte, error) {
	return func(input []byte, _ bool) (n int, token []byte, err error) {
		if *p, n, err = ParsePacket(input, v, limit); n > 0 {
			token = input[:n]
		}
		return n, token, err
	}
}
