package message

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/internal/amqp010"
	"github.com/millrace-mq/millrace/server/amqp"
)

// ArgumentsFrom010 converts the arguments of an AMQP 0-10 command. Values are converted like those of headers, so a binding matches the
// messages that have its values. ok is false if they nest too deep.
func ArgumentsFrom010(m amqp010.Map) (_ amqp.Table, ok bool) {
	field, ok := appendFieldValue(nil, amqp010.Value{Type: amqp010.TypeMap, Data: m}, 0)
	if !ok {
		return nil, false
	}
	const typeAndSize = 5
	table, err := amqp.RawTable(field[typeAndSize:]).Decode()
	return table, err == nil
}

// ArgumentsIn010 converts arguments for an AMQP 0-10 client. It leaves out those that nest too deep.
func ArgumentsIn010(t amqp.Table) amqp010.Map {
	m, count := make(amqp010.Map, 4), uint32(0)
	for s := t.Raw().Scan(); s.Next(); {
		if longer, ok := appendEntryValue(append(append(m, byte(len(s.Key()))), s.Key()...), s.Value(), 1); ok {
			m, count = longer, count+1
		}
	}
	binary.BigEndian.PutUint32(m, count)
	return m
}
