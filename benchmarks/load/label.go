package load

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Label is a header or message id whose value changes from message to message. Its size is fixed, so it is rewritten in place,
// like the stamp.
type Label struct {
	Header  string // its name; "" is the message id
	Numeric bool   // the header is a 64-bit integer; otherwise it has 16 hexadecimal digits
	// Value returns the value for a producer's nth message, counted from 0. Producers call it concurrently.
	Value func(n uint64) uint64
}

// labelMark stands for a label's value until the first one is written. A number has its first 8 bytes.
const labelMark = "\x01<label>\x01<label>"

func (l *Label) reserve(p *amqp.Properties) {
	switch {
	case l.Header == "":
		p.MessageID = labelMark
	case l.Numeric:
		p.Headers[l.Header] = int64(binary.BigEndian.Uint64([]byte(labelMark)))
	default:
		p.Headers[l.Header] = labelMark
	}
}

// offsetIn returns the place of the reserved value in an encoded content header.
func (l *Label) offsetIn(header []byte) int { return bytes.Index(header, []byte(labelMark[:8])) }

func (l *Label) put(dst []byte, n uint64) {
	var value [8]byte
	binary.BigEndian.PutUint64(value[:], l.Value(n))
	if l.Numeric && l.Header != "" {
		copy(dst, value[:])
	} else {
		hex.Encode(dst, value[:])
	}
}
