package amqp091

import (
	"encoding/binary"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Some clients still send the protocol header of the AMQP 0-8 specification (HDR-01). The parts of the protocol that
// they use match 0-9-1, except for the differences in this file.

// The method IDs of connection.close and close-ok in 0-8.
const (
	closeIDV08   amqp.MethodID = 10<<16 | 60
	closeOkIDV08 amqp.MethodID = 10<<16 | 61
)

// fromV08 converts the payload of a method frame from 0-8 to 0-9-1. It may modify payload.
func fromV08(payload []byte) []byte {
	switch amqp.PeekMethod(payload) {
	case closeIDV08:
		binary.BigEndian.PutUint32(payload, uint32(amqp.ConnectionCloseID))
	case closeOkIDV08:
		binary.BigEndian.PutUint32(payload, uint32(amqp.ConnectionCloseOkID))
	case amqp.BasicConsumeID: // 0-8 has no arguments table
		return append(slices.Clip(payload), 0, 0, 0, 0)
	}
	return payload
}

// methodV08 encodes a method in the 0-8 format.
type methodV08 struct{ amqp.Method }

func (m methodV08) Append(dst []byte) []byte {
	start := len(dst)
	dst = m.Method.Append(dst)
	switch m.ID() {
	case amqp.ConnectionCloseID:
		binary.BigEndian.PutUint32(dst[start:], uint32(closeIDV08))
	case amqp.ConnectionCloseOkID:
		binary.BigEndian.PutUint32(dst[start:], uint32(closeOkIDV08))
	case amqp.ChannelOpenOkID: // only the class and method IDs
		dst = dst[:start+4]
	}
	return dst
}

// forVersion adapts a method to the client's protocol version.
func (c *conn) forVersion(m amqp.Method) amqp.Method {
	if c.old {
		return methodV08{m}
	}
	return m
}
