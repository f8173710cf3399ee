package amqp091test

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// RawFrame is an unchecked frame in which a test can choose every byte.
type RawFrame struct {
	Type    amqp.FrameType
	Channel uint16
	Payload []byte
	// Size, when not nil, is written in place of the payload's size.
	Size *uint32
	// End, when not nil, is written in place of amqp.FrameEnd.
	End *byte
}

// Append appends the frame to dst.
func (f RawFrame) Append(dst []byte) []byte {
	start := len(dst)
	dst = amqp.AppendFrame(dst, f.Type, f.Channel, f.Payload)
	if f.Size != nil {
		binary.BigEndian.PutUint32(dst[start+3:], *f.Size)
	}
	if f.End != nil {
		dst[len(dst)-1] = *f.End
	}
	return dst
}
