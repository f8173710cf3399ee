package amqp091

import (
	"encoding/binary"
	"slices"

	"github.com/millrace-mq/millrace/server/amqp"
)

// Clients of AMQP 0-8 still run that begin with the header which that version's text has (HDR-01). What they use of the protocol
// is that of 0-9-1, but for what stands here.

// The ids of connection.close and its answer in 0-8.
const (
	oldCloseID   amqp.MethodID = 10<<16 | 60
	oldCloseOkID amqp.MethodID = 10<<16 | 61
)

// fromOld makes the payload of a METHOD frame of 0-8 one of 0-9-1. It may write to it.
func fromOld(payload []byte) []byte {
	switch amqp.PeekMethod(payload) {
	case oldCloseID:
		binary.BigEndian.PutUint32(payload, uint32(amqp.ConnectionCloseID))
	case oldCloseOkID:
		binary.BigEndian.PutUint32(payload, uint32(amqp.ConnectionCloseOkID))
	case amqp.BasicConsumeID: // it has no arguments yet
		return append(slices.Clip(payload), 0, 0, 0, 0)
	}
	return payload
}

// oldMethod is a method as 0-8 writes it.
type oldMethod struct{ amqp.Method }

func (m oldMethod) Append(dst []byte) []byte {
	start := len(dst)
	dst = m.Method.Append(dst)
	switch m.ID() {
	case amqp.ConnectionCloseID:
		binary.BigEndian.PutUint32(dst[start:], uint32(oldCloseID))
	case amqp.ConnectionCloseOkID:
		binary.BigEndian.PutUint32(dst[start:], uint32(oldCloseOkID))
	case amqp.ChannelOpenOkID: // the ids are all of it
		dst = dst[:start+4]
	}
	return dst
}

// spoken is a method as the client's version of the protocol writes it.
func (c *conn) spoken(m amqp.Method) amqp.Method {
	if c.old {
		return oldMethod{m}
	}
	return m
}
